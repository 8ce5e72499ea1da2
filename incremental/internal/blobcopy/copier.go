// Package blobcopy is the part of a backup that deals with blobs. Before an increment, [Copier.FindUnstored] finds
// those that the chain names and the repository does not have. [Copier.Store] copies the blobs of the increment and
// writes their list. After the backup, [Copier.Examine] looks for blobs that the master or the repository has lost.
//
// A blob is durable in the repository before a list has it as stored. One that Data.fs refers to and the directory
// does not have is an error, unless a pack has removed it or the operator gives it up.
package blobcopy

import (
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/internal/locked"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// Options are incremental.BlobOptions, which explains them.
type Options struct {
	Directory   string
	None        bool
	Link        bool
	Deep        bool
	SkipMissing bool
	Progress    func(done, total, bytes int64)
}

// Copier is the part of one backup that deals with blobs.
type Copier struct {
	Options
	*locked.Dir
	Data    string // Data.fs, for messages
	Live    string // its absolute path
	Moved   func()
	Targets func() []backend.Source // see incremental.BackupOptions
	// Reopen opens the file that has that path now: a pack may have replaced the one that is backed up.
	Reopen func(context.Context) (*filestorage.File, io.Closer, error)

	// Misnamed is set when a damaged record names a blob that never existed. The backup goes on.
	Misnamed error
	// Larger is set by Examine while the file of a blob is larger than its backup, so that it is not backed up.
	Larger error

	larger atomic.Pointer[blob.Blob] // such a blob that the run has met: Examine may not get as far

	transformed bool // a record of a new increment is
	searched    bool // by FindUnstored
}

// Job is the blobs of a new increment.
type Job struct {
	Stamp    repository.Stamp
	Named    *repository.BlobNames // by its records
	Unstored blob.IDList           // see FindUnstored
	Last     *repository.Increment // the newest increment before it; nil: none
	Journal  repository.Increment  // after Last
	IsFull   bool
	Epoch    int
}

// Copied is the result of a Job.
type Copied struct {
	List     *history.BlobList // nil: there are no blobs
	sample   blob.ID           // one of those that the repository has got; zero: none
	oldLists []string          // paths of the lists that earlier runs have not published
}

func (c *Copier) open() (directory, error) { return openDirectory(c.Directory, c.Live) }

// openBoth opens the blobs of the repository and the blob directory, and returns the function that closes them.
func (c *Copier) openBoth() (store *blob.Tree, from directory, done func(), err error) {
	if store, err = blob.Open(string(c.Repository), blob.Store); err != nil {
		return nil, from, nil, c.Unwritable(err)
	}
	if from, err = c.open(); err != nil {
		store.Close()
		return nil, from, nil, err
	}
	return store, from, func() { store.Close(); from.Close() }, nil
}

// Store copies the blobs that an increment names into the repository and writes their list, under a temporary
// name.
//
// The list is written while the blobs are copied, into hints/. If the run dies or fails, the next one finds there
// which blobs the repository has, and reads none of them again.
func (c *Copier) Store(ctx context.Context, job Job) (res Copied, err error) {
	named := job.Named
	c.transformed = c.transformed || named.Transformed()
	total := named.Len() + job.Unstored.Len()
	if total == 0 {
		return res, nil
	}
	sort.Sort(&job.Unstored)
	described := func(known iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
		if job.Unstored.Len() == 0 {
			return named.Described(known)
		}
		return blob.Merge(named.Described(known), job.Unstored.Described(known))
	}
	file := string(job.Stamp) + layout.BlobsExt
	before, isWhole := c.listedBefore(ctx, job)
	if c.Directory == "" {
		res.List, err = c.writeList(ctx, file, "", described(before))
		return res, err
	}
	store, from, closeBoth, err := c.openBoth()
	if err != nil {
		return res, err
	}
	defer closeBoth()
	var once sync.Once
	from.onUnread = func(err error) {
		once.Do(func() {
			c.Log.Warn("the blobs that a pack has moved cannot be read, and are not backed up", "data", c.Data,
				"err", err)
		})
	}
	known, oldLists, err := c.unpublishedLists(ctx, store)
	if err != nil {
		return res, err
	}
	known = slices.Insert(known, 0, repository.Blobs(ctx, c.Repository, job.Journal))
	if !isWhole {
		known = append(known, c.listedIn(ctx, c.Targets()))
	}
	want := described(blob.Merge(append(known, before)...))
	var lost, different atomic.Int64
	counter := &streams.FileCounter{Report: c.Progress, Total: int64(total)}
	counter.Begin()
	o := blob.Options{Link: c.Link, Have: func(bl blob.Blob) (bool, error) {
		has, err := c.isStored(ctx, store, bl)
		if !isWhole && bl.State != blob.Stored && job.Last != nil && bl.TID <= job.Last.Entry.Data.LastTID {
			return false, c.mustAgree(ctx, store, from, bl.ID)
		}
		if bl.State == blob.Stored && !has && isWhole {
			lost.Add(1)
		}
		if has && differs(from, bl) && !c.noteLarger(from, bl) && different.Add(1) <= namedLacking {
			c.Log.Warn("a blob and its backup differ in size, so one of them is damaged",
				"file", from.Path(bl.ID), "repository", store.Path(bl.ID),
				"next", repository.RestoreBlobsStep(c.Repository.String(), c.Directory))
		}
		if has {
			counter.Moved(bl.Size)
		}
		return has, err
	}}
	o.Received = func(blob.Blob) { counter.Arrived() }
	o.Progress = func(bytes int64) {
		c.Moved()
		counter.Moved(bytes)
	}
	var lacking lackingBlobs
	copied := func(yield func(blob.Blob, error) bool) {
		source := from.flushing()
		defer c.awaitFlush(source)
		for bl, err := range store.Put(ctx, want, crashpoint.Wrap[blob.Source](ctx, source), o) {
			if err != nil && ctx.Err() == nil && (bl.State == blob.Missing || errors.Is(err, fault.Corrupt)) {
				lacking.add(bl.ID, err)
				continue
			}
			if !yield(bl, c.uncopied(err)) {
				return
			}
			res.sample = bl.ID
			counter.Stored(bl.Size)
		}
	}
	res.oldLists = oldLists
	res.List, err = c.writeList(ctx, file, "", copied)
	if n := lost.Load(); n > 0 && err == nil {
		c.Log.Warn("blobs in the repository were missing or damaged: those that the blob directory has were copied "+
			"again", "repository", c.Repository, "blobs", n)
	}
	if err != nil || lacking.ids.Len() == 0 {
		return res, err
	}
	rest, err := c.explainLacking(ctx, from.Tree, &lacking, before)
	if err == nil {
		res.List, err = c.addToList(ctx, file, blob.Merge(rest, c.storeMisnamed(ctx, store, from, lacking.misnamed)))
	}
	return res, err
}

// differs reports whether the blob directory has a stored blob with another size. What it lacks may be packed away.
func differs(dir directory, bl blob.Blob) bool {
	same, err := dir.Has(bl)
	any, _ := dir.Has(blob.Blob{ID: bl.ID, State: blob.Elsewhere})
	return err == nil && !same && any
}

// noteLarger reports whether the blob directory has a larger file than a stored blob, and tells Examine of it.
func (c *Copier) noteLarger(dir directory, bl blob.Blob) bool {
	fi, err := os.Stat(dir.Path(bl.ID))
	isLarger := err == nil && fi.Mode().IsRegular() && fi.Size() > bl.Size
	if isLarger {
		c.larger.CompareAndSwap(nil, &bl)
	}
	return isLarger
}

// isStored reports whether the repository has the content of a listed blob: by its size, with Options.Deep by its
// hash.
func (c *Copier) isStored(ctx context.Context, store *blob.Tree, bl blob.Blob) (bool, error) {
	switch {
	case bl.State != blob.Stored:
		return false, nil
	case c.Deep:
		return blob.Check(ctx, store, bl) == nil, ctx.Err()
	}
	return store.Has(bl)
}

// uncopied returns the error of a blob as that of the blob directory or of the repository.
func (c *Copier) uncopied(err error) error {
	if errors.Is(err, fault.Gap) { // see mustAgree
		return err
	}
	if _, reading := errors.AsType[*blob.ReadError](err); reading {
		return fault.New(nil, "the blob directory %s cannot be read", c.Directory).Because(err).
			Keeping("no backup was made")
	}
	return c.Unwritable(err)
}

// Published is called for the increment of a Job, which continues prev; nil for a full backup. It removes the lists of
// earlier runs, and records whether the repository has all blobs of the chain, and one of the new ones.
func (c *Copier) Published(inc repository.Increment, prev *repository.Increment, res Copied) {
	if err := durable.Remove(res.oldLists...); err != nil {
		c.Log.Info("old blob lists could not be removed: the next run reads them again", "repository",
			c.Repository, "err", err)
	}
	if res.sample != (blob.ID{}) {
		c.Hint.Sample.Add(*inc.Entry, res.sample)
	}
	before := prev == nil || c.Hint.Blobs == prev.Entry.Ref()
	if c.Directory != "" || before && inc.Entry.Data.Blobs == nil {
		c.Hint.Blobs = inc.Entry.Ref()
	}
	before = prev == nil || c.Hint.Examined == prev.Entry.Ref()
	if c.Directory != "" || before && !c.transformed {
		c.Hint.Examined = inc.Entry.Ref()
	}
}
