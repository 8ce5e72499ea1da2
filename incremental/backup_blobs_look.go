package incremental

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/kernel"
)

const (
	// lookLimit bounds a look: a cold disk with a million blobs takes hours, and the next backup waits.
	lookLimit = 10 * time.Second
	// lookFirst is an hour, as a tid has it. A power failure takes blobs of the last minute.
	lookFirst = 60 << 32
	// maxEmptied is how many blobs are named that a power failure may have emptied.
	maxEmptied = 20
	// aboutLook is what the warning of a look is about.
	aboutLook = "blob directory"
)

// lookAtBlobs warns of blobs that the repository has and the master does not. ZODB does not make blobs durable: a
// power failure leaves the newest ones empty. And a host may have been promoted, or started, without the mount.
//
// It looks once after each boot, in each epoch and in each chain; when verify has missed blobs; and while blobs are
// missing, when the first is back.
func (b *backup) lookAtBlobs(ctx context.Context) {
	if b.Blobs.Directory == "" || b.last == nil {
		b.hint.Look = hints.BlobLook{}
		return
	}
	from, err := openBlobs(b.Blobs.Directory, b.live)
	if err != nil {
		return // prepare could open it: the next run tells
	}
	defer from.Close()
	var look hints.BlobLook
	look.Directory, look.Boot = b.Blobs.Directory, kernel.BootID()
	look.Epoch, look.Chain = b.head.Epoch, b.last.Entry.Data.Chain
	if dir, err := filepath.Abs(look.Directory); err == nil { // check may run elsewhere
		look.Directory = dir
	}
	last := b.hint.Look
	if last.Boot != "" && last.Boot != look.Boot {
		b.nameEmptied(ctx, from)
	}
	isBack := last.Lacking > 0 && from.hasWhole(blob.Blob{ID: last.First, State: blob.Stored, Size: last.Size})
	isGone := last.Larger && !from.hasAny(last.First)
	_, isFound := b.findings.Get(finding.DamagedBlobs)
	isCleared := last.Lacking > 0 && !isFound // by another command, or by hand
	isOfOther := last.Lacking == 0 && slices.ContainsFunc(b.findings.All(), func(f finding.Finding) bool {
		return f.Kind == finding.DamagedBlobs && f.Depth == finding.Broad
	})
	if last.Covers(look) && !isBack && !isGone && !isCleared && !isOfOther && !b.Blobs.Deep {
		return
	}
	all, err := b.compareBlobs(ctx, from, &look)
	if err != nil {
		b.Log.Info("the blob directory could not be compared with the repository: the next run tries again",
			"directory", b.Blobs.Directory, "err", err)
		return
	}
	why, first := "", ""
	if look.Lacking > 0 {
		why, first = fmt.Sprint(look.Lacking), from.Path(look.First)
	}
	problem := look.Err(b.Repository)
	if look.Larger {
		path, _ := filepath.Abs(first)
		problem = fault.New(fault.Corrupt, "%s is larger than its backup, so one of the two is damaged; in all, the "+
			"blob directory is missing %s or has another size for them", path, fault.Count(look.Lacking, "blob")).
			Remedy("%s", repository.LargerBlobStep(b.Repository.String(), b.live, look.Directory))
	}
	if all || look.Lacking > 0 {
		b.found(ctx, finding.DamagedBlobs, finding.Broad, look.Directory, problem)
	}
	look.Recorded = look.Lacking > 0
	b.hint.Look = look
	b.hint.Warn(b.Log, aboutLook, why, "blobs that Data.fs refers to are missing from the blob directory or have a "+
		"different size; the repository has them", "data", b.Data, "blobs", look.Lacking, "file", first,
		"next", fault.Next(problem))
}

// hasWhole reports whether the directory has a blob with the size of its backup.
func (d blobDirectory) hasWhole(bl blob.Blob) bool {
	has, err := d.Has(bl)
	return has && err == nil
}

// nameEmptied warns of blobs that the first increment after a boot has brought, and that a power failure may have
// emptied: they were committed before the boot, so no copy has their content. An upload may be empty, too.
func (b *backup) nameEmptied(ctx context.Context, from blobDirectory) {
	booted, named := filestorage.TIDFromTime(kernel.Booted()), 0
	if b.last.Entry.Data.LastTID <= b.held {
		return
	}
	for bl, err := range repository.Blobs(ctx, b.Repository, *b.last) {
		if err != nil || named == maxEmptied {
			return // verify reports a list that cannot be read
		}
		if bl.State != blob.Stored || bl.Size > 0 || bl.TID <= b.held || bl.TID > booted {
			continue
		}
		named++
		b.Log.Warn("a blob that was committed between the last backup and the boot of this host is empty: a power "+
			"failure may have emptied it", "data", b.Data, "oid", bl.OID, "tid", bl.TID, "file", from.Path(bl.ID),
			"next", fmt.Sprintf("upload the file again, unless it was meant to be empty; to list all empty blobs: "+
				"find %s -name '*.blob' -size 0 -mtime -1", fault.Quote(b.Blobs.Directory)))
	}
}

// compareBlobs counts the blobs of the newest chain that the master does not have, the newest first, for at most
// lookLimit. all is false if that time was too short.
func (b *backup) compareBlobs(ctx context.Context, from blobDirectory, look *hints.BlobLook) (all bool,
	err error) {
	chain, missing, err := repository.ChainTo(ctx, b.log, *b.last)
	if err != nil || missing != "" {
		return false, errors.Join(err, errors.New(missing))
	}
	limited, cancel := context.WithTimeout(ctx, lookLimit)
	defer cancel()
	lacks := errors.New("the blob is missing")
	recent := b.last.Entry.Data.LastTID - lookFirst
	for _, newest := range []bool{true, false} {
		some := func(yield func(blob.Blob, error) bool) {
			for bl, err := range repository.AllBlobs(limited, b.Repository, chain) {
				isPart := bl.State == blob.Stored && (bl.TID >= recent) == newest
				if (err != nil || isPart) && !yield(bl, err) {
					return
				}
			}
		}
		find := func(_ context.Context, bl blob.Blob) error {
			if b.Moved(); from.hasWhole(bl) {
				return nil
			}
			return lacks
		}
		for bl, err := range blob.Parallel(limited, some, blobstore.Jobs, find) {
			switch {
			case ctx.Err() != nil:
				return false, ctx.Err()
			case limited.Err() != nil:
				b.Log.Info("the check of the master's blobs timed out: zodbrepl verify --blobs checks all of them",
					"directory", b.Blobs.Directory)
				return false, b.mustBeUnpacked(look)
			case err == lacks:
				if look.Lacking++; look.Lacking == 1 {
					look.First, look.Size = bl.ID, bl.Size
				}
				if fi, err := os.Stat(from.Path(bl.ID)); err == nil && fi.Mode().IsRegular() && fi.Size() > bl.Size {
					look.First, look.Size, look.Larger = bl.ID, bl.Size, true
				}
			case err != nil:
				return false, err
			}
		}
	}
	return true, b.mustBeUnpacked(look)
}

// mustBeUnpacked returns an error when blobs are missing that a pack may have removed since Data.fs was opened: it
// exchanges Data.fs first.
func (b *backup) mustBeUnpacked(look *hints.BlobLook) error {
	var now unix.Stat_t
	if look.Lacking == 0 {
		return nil
	}
	if err := unix.Stat(b.src.Path, &now); err != nil {
		return err
	}
	if now.Ino != b.src.Inode {
		return errors.New("a pack replaced Data.fs during the check")
	}
	return nil
}
