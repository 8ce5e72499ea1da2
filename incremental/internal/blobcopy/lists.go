package blobcopy

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
)

// listedBefore returns what the lists of the chain tell of the blobs that a new increment lists again, and whether
// that is all that earlier backups have listed.
func (c *Copier) listedBefore(ctx context.Context, job Job) (_ iter.Seq2[blob.Blob, error], isWhole bool) {
	if job.Last == nil || !job.IsFull && job.Unstored.Len() == 0 {
		return blob.Each(nil), job.Last != nil || job.Epoch < 2
	}
	return c.listedUpTo(ctx, c.Repository, c.History, *job.Last)
}

// listedUpTo returns the blobs in those lists of a chain that can be read.
func (c *Copier) listedUpTo(ctx context.Context, src backend.Source, log *history.Log, last repository.Increment) (
	_ iter.Seq2[blob.Blob, error], isWhole bool) {
	chain, _, _ := repository.ChainTo(ctx, log, last)
	var good []repository.Increment
	for _, inc := range chain {
		if err := repository.CheckBlobs(ctx, src, inc); err == nil {
			good = append(good, inc)
		} else if c.Log.Info("a blob list cannot be read", "repository", src, "err", err); !fault.IsDamage(err) {
			break
		}
		c.Moved()
	}
	return c.asFarAsGood(repository.AllBlobs(ctx, src, good)), len(chain) > 0 && len(good) == len(chain)
}

// listedIn returns the stored blobs of the newest chains of the targets, up to the first that has all its lists.
func (c *Copier) listedIn(ctx context.Context, targets []backend.Source) iter.Seq2[blob.Blob, error] {
	var lists []iter.Seq2[blob.Blob, error]
	for _, target := range targets {
		log := repository.ReadLog(target)
		sight := log.Sight(ctx, history.Line{}, history.Hint{})
		if c.Moved(); sight.Err != nil || len(sight.Epochs) == 0 { // the shipment reports that
			continue
		}
		if newest, ok, _ := log.NewestIncrement(ctx, sight.Line().At); ok {
			last, err := repository.IncrementOf(newest)
			if err != nil {
				continue
			}
			list, isWhole := c.listedUpTo(ctx, target, log, last)
			if lists = append(lists, blob.InStore(list)); isWhole {
				break
			}
		}
	}
	return blob.Merge(lists...)
}

// mustAgree refuses a blob that was backed up with another content, and whose list is lost. Either may be the damaged
// one, and the new list would make every copy give up the other.
func (c *Copier) mustAgree(ctx context.Context, store *blob.Tree, from directory, id blob.ID) error {
	f, err := store.OpenBlob(ctx, id)
	if err != nil {
		return nil
	}
	defer f.Close()
	stored, sum := blob.Blob{ID: id, State: blob.Stored}, sha256.New()
	stored.Size, err = io.Copy(sum, f)
	if sum.Sum(stored.SHA256[:0]); err != nil || !errors.Is(blob.Check(ctx, from, stored), fault.Corrupt) {
		return nil
	}
	return fault.New(fault.Gap, "%s and its backup %s differ, and the blob list that tells which is right is lost",
		from.Path(id), store.Path(id)).Keeping("no backup was made").
		Remedy("open both files, copy the good one over the other, and back up again")
}

// asFarAsGood ends a list before its first error.
func (c *Copier) asFarAsGood(list iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for bl, err := range list {
			if err != nil {
				c.Log.Info("a blob list cannot be read to its end: the blobs are read again", "repository",
					c.Repository, "err", err)
				return
			}
			if !yield(bl, nil) {
				return
			}
		}
	}
}

// unpublishedLists returns the lists that runs have left that died or failed, and their paths.
func (c *Copier) unpublishedLists(ctx context.Context, store *blob.Tree) (lists []iter.Seq2[blob.Blob, error],
	paths []string, err error) {
	entries, err := c.Repository.List(ctx, layout.HintsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		if name := layout.HintsDir + "/" + e.Name(); strings.Contains(name, layout.BlobsExt+".") {
			lists, paths = append(lists, c.storedOf(ctx, store, name)), append(paths, c.Repository.Path(name))
		}
	}
	return lists, paths, nil
}

// storedOf yields those blobs of a list without an entry that the store has, as far as the list is good.
func (c *Copier) storedOf(ctx context.Context, store *blob.Tree, name string) iter.Seq2[blob.Blob, error] {
	return c.asFarAsGood(func(yield func(blob.Blob, error) bool) {
		f, err := c.Repository.Open(ctx, name)
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		defer f.Close()
		for bl, err := range blob.Read(f) {
			has := err == nil && bl.State == blob.Stored
			if has {
				has, err = store.Has(bl) // the names of the last blobs may not have survived a power failure
			}
			if (has || err != nil) && !yield(bl, err) {
				return
			}
		}
	})
}

// List writes the list of an increment that was stored without an entry, and copies nothing: the next increment does.
// It takes over what the journal says of the blobs, and with hasList what the increment's own list does, if only the
// entry is missing. The new list is then the one that a target may have already.
func (c *Copier) List(ctx context.Context, job Job, hasList bool) (*history.BlobList, error) {
	if c.transformed = c.transformed || job.Named.Transformed(); job.Named.Len() == 0 {
		return nil, nil
	}
	file, known := string(job.Stamp)+layout.BlobsExt, repository.Blobs(ctx, c.Repository, job.Journal)
	if hasList {
		store, err := blob.Open(string(c.Repository), blob.Store)
		if err != nil {
			return nil, err
		}
		defer store.Close()
		known = blob.Merge(known, c.storedOf(ctx, store, file))
	}
	return c.writeList(ctx, file, "", job.Named.Described(known))
}

// writeList writes the list that will get the name file, and returns what the entry says of it. After an error, the
// blobs so far are there.
func (c *Copier) writeList(ctx context.Context, file, part string, blobs iter.Seq2[blob.Blob, error]) (
	*history.BlobList, error) {
	if err := c.Repository.MakeDir(ctx, layout.HintsDir); err != nil {
		return nil, err
	}
	f, err := c.Create(c.ListName(file) + part)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha256.New()
	w := blob.NewWriter(io.MultiWriter(f, sum))
	for bl, err := range blobs {
		if err != nil {
			return nil, errors.Join(err, w.Close())
		}
		if err := w.Write(bl); err != nil {
			return nil, c.Unwritable(err)
		}
	}
	if err := errors.Join(w.Close(), f.Sync()); err != nil {
		return nil, c.Unwritable(err)
	}
	list := &history.BlobList{File: file, Count: w.Count, Bytes: w.Bytes}
	sum.Sum(list.SHA256[:0])
	return list, nil
}

// addToList adds blobs to a list that was written.
func (c *Copier) addToList(ctx context.Context, file string, more iter.Seq2[blob.Blob, error]) (*history.BlobList,
	error) {
	const whole = ".whole"
	temp := c.ListName(file)
	f, err := c.Repository.OpenAt(ctx, temp+durable.TempSuffix)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list, err := c.writeList(ctx, file, whole, blob.Merge(blob.Read(f), more))
	if err != nil {
		return nil, err
	}
	return list, c.Unwritable(durable.Rename(c.TempPath(temp+whole), c.TempPath(temp)))
}
