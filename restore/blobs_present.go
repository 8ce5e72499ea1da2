package restore

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"sync"
	"sync/atomic"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
)

// presentBlobs compares the files that a blob directory has already with their backups. Reading them may take hours,
// so it goes by the sizes until the missing blobs and the output are in place, and reads the contents afterwards.
// Several goroutines may use it at once.
type presentBlobs struct {
	*recovery
	want      iter.Seq2[blob.Blob, error]
	postpones bool         // contents are read by finish
	unread    atomic.Int64 // files of which no list has the hash
	warned    atomic.Int64

	mu        sync.Mutex
	postponed []bool // by the index in recovery.named
	pending   int64  // how many of them are true
	larger    string // the path of a file of which the backup has only the beginning
}

// stays reports whether the directory has a file for a blob that is not to be replaced. It warns of each file that
// is replaced.
func (p *presentBlobs) stays(ctx context.Context, tree *blob.Tree, b blob.Blob) (bool, error) {
	has, err := tree.Has(b)
	switch {
	case err != nil:
		return false, err
	case b.State != blob.Stored:
		if has {
			p.unread.Add(1)
		}
		return has, nil
	case has && p.postpones && p.postpone(b):
		return true, nil
	}

	path := tree.Path(b.ID)
	switch match, err := tree.Compare(ctx, b, nil); {
	case err != nil, match == blob.Same:
		return err == nil, err
	case match == blob.Longer:
		p.mu.Lock()
		defer p.mu.Unlock()
		p.larger = path
		return true, nil
	}

	fi, err := os.Stat(path)
	hasContent := err == nil && fi.Mode().IsRegular() && fi.Size() > 0
	if hasContent && (has || fi.Size() != b.Size) && p.warned.Add(1) <= namedBlobs {
		p.Log.Warn("a blob differs from its backup: its file is renamed to *.quarantine when the backup is restored",
			"file", path)
	}
	return false, nil
}

// postpone leaves a blob for finish, and returns false if no record names it.
func (p *presentBlobs) postpone(b blob.Blob) bool {
	i, isNamed := p.named.Index(b.ID)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.postponed == nil {
		p.postponed = make([]bool, p.named.Len())
	}
	if isNamed && !p.postponed[i] {
		p.postponed[i] = true
		p.pending++
	}
	return isNamed
}

// allPostponed yields the postponed blobs.
func (p *presentBlobs) allPostponed(yield func(blob.Blob, error) bool) {
	for b, err := range p.want {
		i, isNamed := p.named.Index(b.ID)
		if (err != nil || isNamed && p.postponed[i]) && !yield(b, err) {
			return
		}
	}
}

// finish reads the postponed blobs, and replaces those that differ. It returns nil only if each has the bytes of its
// backup, or may be skipped. A server may be running. A crash leaves what blob.Tree.Put does.
func (p *presentBlobs) finish(ctx context.Context) error {
	if p.InPlace && p.postpones {
		p.res.HasUncomparedBlobs = p.pending > 0 || p.larger != ""
		return nil
	}

	kept := "no file was lost"
	if p.Output != "" {
		kept = p.Output + " is recovered, and its server may start"
	}
	if err := p.readPostponed(ctx); err != nil {
		again := fault.Run("recover", "--blobs", p.Blobs.Directory)
		if p.At.TID != 0 {
			again = again.With("--at", p.res.LastTID)
		}
		return fault.New(nil, "comparing the blobs in %s with their backups", p.Blobs.Directory).Because(err).
			Keeping("%s", kept).
			Remedy("to compare them again, also while the server runs: %s\n"+
				"if you can do without blobs whose backup is lost: %s", again, again.With("--skip-missing-blobs"))
	}
	if p.larger != "" {
		return repository.LargerBlobError(p.larger, p.Source.String(), p.Output, p.Blobs.Directory).Keeping("%s", kept)
	}
	return nil
}

func (p *presentBlobs) readPostponed(ctx context.Context) error {
	if p.pending == 0 {
		return nil
	}
	p.postpones = false
	counter := &streams.FileCounter{Report: p.Blobs.Progress, Total: p.pending}
	if p.Output != "" && p.Blobs.OnRecovered != nil {
		p.Blobs.OnRecovered()
	}
	crashpoint.At(ctx, "comparing blobs")

	tree, err := openBlobs(p.Blobs.Directory)
	if err != nil {
		return err
	}
	defer tree.Close()
	from, closer, err := p.Blobs.blobSource(p.Source)
	if err != nil {
		return err
	}
	defer closer()

	var lost error
	o := blob.Options{Jobs: blobJobs, Link: p.Blobs.Link,
		Have: func(b blob.Blob) (bool, error) { return p.stays(ctx, tree, b) }}
	for b, err := range tree.Put(ctx, p.allPostponed, from, o) {
		if b.State == blob.Missing && errors.Is(err, fs.ErrNotExist) {
			err = backend.LostBlob(p.Source, b.ID, err)
		}
		switch {
		case err == nil:
			counter.Stored(b.Size)
		case ctx.Err() != nil || !fault.IsUnusable(err):
			return err
		default:
			p.res.Blobs--
			p.lacks(b.ID, err)
			lost = err
		}
	}

	if lost == nil || p.Blobs.SkipMissing {
		return ctx.Err()
	}
	if p.Output != "" { // without the cause, so that no caller recovers the output again: it may be in use
		return fault.New(fault.Corrupt, "a blob is damaged, and so is its backup in %s (%v)", p.Source, lost)
	}
	return fault.New(fault.Corrupt, "a blob is damaged, and so is its backup in %s", p.Source).Because(lost)
}
