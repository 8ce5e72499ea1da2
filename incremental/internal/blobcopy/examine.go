package blobcopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/kernel"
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

// Backup is a backup that has succeeded.
type Backup struct {
	Last   repository.Increment // the newest increment
	Epoch  int
	Held   filestorage.TID  // the last transaction that the repository had when the backup began
	Source hints.SourceFile // that it has read
}

// Examine ends a backup. It warns of blobs that the master or the repository has lost.
func (c *Copier) Examine(ctx context.Context, done Backup) {
	if c.Directory != "" || c.None { // any other backup shows nothing about blobs
		c.Found(ctx, finding.UnsavedBlobs, finding.Recent, c.Directory, nil)
		c.Found(ctx, finding.BlobsLeftOut, finding.Recent, c.Repository.String(), nil)
	}
	c.bringEarlier(ctx)
	c.lookAtBlobs(ctx, done)
	c.lookAtStore(ctx, *done.Last.Entry)
}

// lookAtStore warns if the repository has lost blobs.
func (c *Copier) lookAtStore(ctx context.Context, last history.Record) {
	var err error
	if store := absolute(c.Repository.Path("blobs")); c.Hint.Sample.Covers(last) {
		err = c.Hint.Sample.Check(c.Repository, last)
		// A sample shows nothing about other files, so it neither replaces nor clears a finding about those.
		if !slices.ContainsFunc(c.Findings.All(), func(f finding.Finding) bool {
			return f.Kind == finding.DamagedRepository && f.Depth == finding.Recent && f.Subject != store
		}) {
			c.Found(ctx, finding.DamagedRepository, finding.Recent, store, err)
		}
	}
	why := ""
	if err != nil {
		why = "lost"
	}
	c.Hint.Warn(c.Log, "blob store", why, "the repository is not complete", "err", err, "next", fault.Next(err))
}

// lookAtBlobs warns of blobs that the repository has and the master does not. ZODB does not make blobs durable: a
// power failure leaves the newest ones empty. And a host may have been promoted, or started, without the mount.
//
// It looks once after each boot, in each epoch and in each chain; when verify has missed blobs; and while blobs are
// missing, when the first is back.
func (c *Copier) lookAtBlobs(ctx context.Context, done Backup) {
	if c.Directory == "" {
		// check goes on examining the directory that was backed up, unless the operator has given the blobs up.
		last := c.Hint.Look
		if c.Hint.Look = (hints.BlobLook{}); !c.None && last.Epoch == done.Epoch {
			c.Hint.Look.Directory, c.Hint.Look.Epoch = last.Directory, last.Epoch
		}
		return
	}
	from, err := c.open()
	if err != nil {
		return // it was readable when the backup began: the next run tells
	}
	defer from.Close()
	var look hints.BlobLook
	look.Directory, look.Boot = absolute(c.Directory), kernel.BootID() // check may run elsewhere
	look.Epoch, look.Chain = done.Epoch, done.Last.Entry.Data.Chain
	last := c.Hint.Look
	if last.Boot != "" && last.Boot != look.Boot {
		c.nameEmptied(ctx, from, done)
	}
	isBack := last.Lacking > 0 && from.hasWhole(blob.Blob{ID: last.First, State: blob.Stored, Size: last.Size})
	isLarger := last.Larger && last.Chain == look.Chain &&
		c.noteLarger(from, blob.Blob{ID: last.First, State: blob.Stored, Size: last.Size})
	isChanged := last.Larger && !isLarger || !last.Larger && c.larger.Load() != nil
	defer func() { c.Larger = c.largerError(from) }()
	isCleared := last.Lacking > 0 && !c.Knows(finding.DamagedBlobs) // by another command, or by hand
	isOfOther := last.Lacking == 0 && slices.ContainsFunc(c.Findings.All(), func(f finding.Finding) bool {
		return f.Kind == finding.DamagedBlobs && f.Depth == finding.Broad
	})
	if last.Covers(look) && !isBack && !isChanged && !isCleared && !isOfOther && !c.Deep {
		return
	}
	all, err := c.compareBlobs(ctx, from, done.Last, &look)
	if bl := c.larger.Load(); bl != nil {
		look.First, look.Size, look.Larger, look.Lacking = bl.ID, bl.Size, true, max(look.Lacking, 1)
	}
	if err == nil && look.Lacking > 0 {
		err = mustBeUnpacked(done.Source)
	}
	if err != nil {
		c.Log.Info("the blob directory could not be compared with the repository: the next run tries again",
			"directory", c.Directory, "err", err)
		return
	}
	why, first := "", ""
	if look.Lacking > 0 {
		why, first = fmt.Sprint(look.Lacking), from.Path(look.First)
	}
	problem := look.Err(c.Repository)
	if look.Larger {
		problem = c.largerError(from)
		if look.Lacking > 1 {
			problem = fault.New(nil, "the blob directory is missing %s, or has another size for them",
				fault.Count(look.Lacking, "blob")).Because(problem)
		} else {
			why = "" // the backup fails with it
		}
	}
	if all || look.Lacking > 0 {
		c.Found(ctx, finding.DamagedBlobs, finding.Broad, look.Directory, problem)
	}
	look.Recorded = look.Lacking > 0
	c.Hint.Look = look
	c.Hint.Warn(c.Log, aboutLook, why, "blobs that Data.fs refers to are missing from the blob directory or have a "+
		"different size; the repository has them", "data", c.Data, "blobs", look.Lacking, "file", first,
		"next", fault.NextStep(problem))
}

// largerError returns the error for the blob of noteLarger; nil if there is none.
func (c *Copier) largerError(from directory) error {
	bl := c.larger.Load()
	if bl == nil {
		return nil
	}
	return repository.LargerBlobError(absolute(from.Path(bl.ID)), c.Repository.String(), c.Live,
		absolute(c.Directory)).Keeping("the transactions and the other blobs are backed up")
}

// nameEmptied warns of blobs that the first increment after a boot has brought, and that a power failure may have
// emptied: they were committed before the boot, so no copy has their content. An upload may be empty, too.
func (c *Copier) nameEmptied(ctx context.Context, from directory, done Backup) {
	booted, named := filestorage.TIDFromTime(kernel.Booted()), 0
	if done.Last.Entry.Data.LastTID <= done.Held {
		return
	}
	for bl, err := range repository.Blobs(ctx, c.Repository, done.Last) {
		if err != nil || named == maxEmptied {
			return // verify reports a list that cannot be read
		}
		if bl.State != blob.Stored || bl.Size > 0 || bl.TID <= done.Held || bl.TID > booted {
			continue
		}
		named++
		c.Log.Warn("a blob that was committed between the last backup and the boot of this host is empty: a power "+
			"failure may have emptied it", "data", c.Data, "oid", bl.OID, "tid", bl.TID, "file", from.Path(bl.ID),
			"next", fmt.Sprintf("upload the file again, unless it was meant to be empty; to list all empty blobs: "+
				"find %s -name '*.blob' -size 0 -mtime -1", fault.Quote(c.Directory)))
	}
}

// compareBlobs counts the blobs of the newest chain that the master does not have, the newest first, for at most
// lookLimit. all is false if that time was too short.
func (c *Copier) compareBlobs(ctx context.Context, from directory, last repository.Increment,
	look *hints.BlobLook) (all bool, err error) {
	chain, err := c.Chain(ctx, last)
	if err != nil {
		return false, err
	}
	limited, cancel := context.WithTimeout(ctx, lookLimit)
	defer cancel()
	lacks := errors.New("the blob is missing")
	recent := last.Entry.Data.LastTID - lookFirst
	for _, newest := range []bool{true, false} {
		some := func(yield func(blob.Blob, error) bool) {
			for bl, err := range repository.AllBlobs(limited, c.Repository, chain) {
				isPart := bl.State == blob.Stored && (bl.TID >= recent) == newest
				if (err != nil || isPart) && !yield(bl, err) {
					return
				}
			}
		}
		find := func(_ context.Context, bl blob.Blob) error {
			if c.Moved(); from.hasWhole(bl) {
				return nil
			}
			return lacks
		}
		for bl, err := range blob.Parallel(limited, some, blobstore.Jobs, find) {
			switch {
			case ctx.Err() != nil:
				return false, ctx.Err()
			case limited.Err() != nil:
				c.Log.Info("the check of the master's blobs timed out: zodbrepl verify --blobs checks all of them",
					"directory", c.Directory)
				return false, nil
			case err == lacks:
				if look.Lacking++; look.Lacking == 1 {
					look.First, look.Size = bl.ID, bl.Size
				}
				c.noteLarger(from, bl)
			case err != nil:
				return false, err
			}
		}
	}
	return true, nil
}

// mustBeUnpacked returns an error if a pack may have removed blobs since Data.fs was opened: it exchanges that first.
func mustBeUnpacked(read hints.SourceFile) error {
	var now unix.Stat_t
	if err := unix.Stat(read.Path, &now); err != nil || now.Ino == read.Inode {
		return err
	}
	return errors.New("a pack replaced Data.fs during the check")
}
