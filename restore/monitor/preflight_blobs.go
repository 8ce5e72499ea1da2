package monitor

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// checkBlobs finds out whether the blob directory can be used, and on a master how large it is.
func (p *preflight) checkBlobs(ctx context.Context, v *triage.List) {
	if p.Blobs == "" {
		return
	}
	_, err := os.ReadDir(p.Blobs)
	switch {
	case p.follows && errors.Is(err, fs.ErrNotExist): // watch makes it
	case err != nil:
		v.Note(triage.Critical, "check that the blob directory is mounted, and that the user who runs ZEO may read it",
			"the blob directory cannot be read: %s", err)
	case p.follows:
		checkWritable(v, p.Blobs)
	default:
		p.openBlobs(ctx, v)
	}
}

// openBlobs opens the blobs, as many as it can within a part of the limit, and adds up their size. It adds a finding
// for the first one that cannot be read, or else one that says how many it has opened.
func (p *preflight) openBlobs(ctx context.Context, v *triage.List) {
	root, end, opened, some := p.Blobs+"/", time.Now().Add(p.Limit/4), 0, "all" // the slash follows a link
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		name := filepath.Base(path)
		switch {
		case time.Now().After(end):
			some = "the first"
			return fs.SkipAll
		case path != root && d.IsDir() && !strings.HasPrefix(name, "0x"): // tmp, lost+found
			return fs.SkipDir
		case err == nil && d.Type().IsRegular() && strings.HasSuffix(name, ".blob"):
			var n int64
			n, err = readFirstByte(path)
			opened, p.blobBytes = opened+1, p.blobBytes+n
		}
		if errors.Is(err, fs.ErrNotExist) { // a pack has removed it
			return nil
		}
		return err
	})
	switch {
	case err != nil:
		v.Note(triage.Critical, "run the backup as the user that runs ZEO, or as one who may read all blobs",
			"a blob cannot be read: %s", err)
	case opened == 0 && some == "all":
		p.checkNoBlobs(ctx, v)
	default:
		v.Note(triage.OK, "", "%s: %s blobs can be read (%d)", p.Blobs, some, opened)
	}
}

// checkNoBlobs finds out whether Data.fs explains that the blob directory is empty: so is a mount point.
func (p *preflight) checkNoBlobs(ctx context.Context, v *triage.List) {
	ctx, cancel := context.WithTimeout(ctx, p.Limit/4)
	defer cancel()
	switch has, known := hasBlobs(ctx, p.Data); {
	case has:
		v.Note(triage.Critical, "check the path of the blob directory, and whether its file system is mounted",
			"%s has no blob, but Data.fs refers to blobs", p.Blobs)
	case known:
		v.Note(triage.OK, "", "%s has no blob yet", p.Blobs)
	default:
		v.Note(triage.OK, "", "%s has no blob; it is not known whether Data.fs refers to any", p.Blobs)
	}
}

// hasBlobs reports whether a record of the Data.fs at a path names a blob. It is not known if a record is encrypted,
// or if the file cannot be read to its last commit.
func hasBlobs(ctx context.Context, path string) (has, known bool) {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return false, false
	}
	defer closer.Close()
	last, err := lastCommit(ctx, f)
	if err != nil || last.TID == 0 {
		return false, err == nil
	}
	ctx, enough := context.WithCancel(ctx)
	defer enough()
	var named repository.BlobNames
	err = named.Read(ctx, f, filestorage.MagicSize, last.End(), func() {
		if named.Len() > 0 {
			enough()
		}
	})
	return named.Len() > 0, err == nil && !named.Transformed()
}

// readFirstByte shows that a file can be read, and returns its size.
func readFirstByte(path string) (size int64, err error) {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if _, err := f.Read(make([]byte, 1)); err != nil && err != io.EOF {
		return 0, err
	}
	return f.Seek(0, io.SeekEnd)
}
