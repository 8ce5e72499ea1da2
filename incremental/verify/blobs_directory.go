package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// reportDirectory counts the damage that readDirectory has found as one fault.
func (c *blobCheck) reportDirectory() {
	if c.damaged > 0 {
		err := fault.New(fault.Corrupt, "the blob directory %s has %s", c.Blobs,
			fault.Count(c.damaged, "damaged or unreadable blob")).Because(c.firstErr).
			Remedy("restore the blobs from the repository, which renames the files that differ to *.quarantine (the "+
				"server may keep running): %s",
				fault.Run("recover", "-r", c.repo.Source(), "--blobs", c.Blobs, "--skip-missing-blobs"))
		c.found.blobContent = err
		if !c.found.compared { // a pack explains the missing blobs, but not these
			c.found.compared, c.found.blobSizes = true, err
		}
		c.failBlobs(err)
	}
}

// readDirectory compares the content of a blob in the blob directory with the list. It passes over a blob that the
// directory lacks: compareDirectory counts those that it should have.
func (c *blobCheck) readDirectory(ctx context.Context, b blob.Blob) {
	i := c.current.Find(b.ID)
	isCurrent := i < c.current.Len() && *c.current.At(i) == b.ID
	if !isCurrent && !c.past.EndsBefore(b.TID) || c.directory == nil {
		return
	}
	if has, err := c.directory.Has(b); err != nil || !has {
		return
	}
	err := blob.Check(ctx, c.directory, b)
	if err == nil || errors.Is(err, fs.ErrNotExist) || ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Live != nil && errors.Is(err, fs.ErrPermission) {
		c.Live.Unread, c.found.compared = err, c.found.blobSizes != nil
		return
	}
	c.noteDamage(b.ID)
	if c.damaged++; c.firstErr == nil {
		c.firstErr = fmt.Errorf("the first is %s: %w", c.directory.Path(b.ID), err)
	}
}

// compareDirectory checks that the blob directory has the blobs that the newest chain names, with their size: those of
// the Data.fs that was backed up last.
func (c *blobCheck) compareDirectory(ctx context.Context) error {
	newest, err := c.newest(ctx)
	whole := newest.Increments
	if c.Live != nil && c.StandbyEntry != (history.Name{}) {
		newest.Increments = slices.DeleteFunc(slices.Clone(newest.Increments), func(inc repository.Increment) bool {
			return inc.Entry == nil || inc.Entry.Compare(c.StandbyEntry) > 0
		})
	}
	if err != nil {
		return err
	} else if len(newest.Increments) == 0 {
		return c.expectContent(ctx, whole)
	}
	count, onlyGone := 0, true
	var first error
	var lost []blob.ID
	for b, err := range repository.AllBlobs(ctx, c.repo.Source(), newest.Increments) {
		if err != nil {
			return err
		}
		if b.State == blob.Missing || b.State == blob.Packed {
			continue
		}
		c.current.Add(b.ID)
		has, err := c.directory.Has(b)
		if err != nil {
			return err
		}
		if !has {
			_, err := os.Lstat(c.directory.Path(b.ID))
			onlyGone = onlyGone && errors.Is(err, fs.ErrNotExist)
			if count < reportedBlobs {
				lost = append(lost, b.ID)
			}
			if count++; first == nil {
				first = fmt.Errorf("the first is %s", c.directory.Path(b.ID))
			}
		}
	}
	if count > 0 {
		isPacked := onlyGone && !blob.IsBare(c.Blobs) && wasPackedSince(newest.Last(), c.liveStandby())
		how, next := "", repository.RestoreBlobsStep(c.repo.Source().String(), c.Blobs)
		if !onlyGone {
			how = ", or the files have a different size or are unreadable for their owner"
		} else if isPacked || c.Live == nil { // then Data.fs may be elsewhere
			next = fault.Stepf("if Data.fs was packed since the last backup, make a backup first\n%s", next)
		}
		err := fault.New(fault.Gap, "%s is missing %s that the newest chain refers to%s", c.Blobs,
			fault.Count(count, "blob"), how).Because(first).Remedy("%s", next)
		if !isPacked || c.Live == nil {
			c.failBlobs(err)
		}
		if isPacked {
			return nil // this shows neither damage nor that there is none
		}
		c.found.blobSizes = err
		for _, id := range lost {
			c.noteDamage(id)
		}
	}
	c.found.compared = true
	return nil
}

// expectContent is for a standby that has yet to apply a chain: it will keep those of the blobs that it has already.
func (c *blobCheck) expectContent(ctx context.Context, chain []repository.Increment) error {
	for b, err := range repository.AllBlobs(ctx, c.repo.Source(), chain) {
		if err != nil {
			return err
		}
		c.current.Add(b.ID)
	}
	return nil
}

// liveStandby returns the Data.fs of a standby whose blobs are compared up to its own position, or "".
func (v *verifier) liveStandby() string {
	if v.Live == nil {
		return ""
	}
	return v.StandbyData
}

// wasPackedSince reports whether the Data.fs of an increment can be read, and no longer ends that increment with the
// same bytes. A pack replaces Data.fs first, and then removes blobs. path is "" for that of the master.
func wasPackedSince(inc repository.Increment, path string) bool {
	if inc.Entry == nil {
		return false
	}
	data, closer, err := filestorage.Open(cmp.Or(path, inc.Entry.Entry.Path))
	if err != nil {
		return false
	}
	defer closer.Close()
	holds, err := inc.Boundary().Holds(data)
	return !holds && err == nil
}
