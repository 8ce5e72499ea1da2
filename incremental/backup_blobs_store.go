package incremental

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/crashpoint"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
)

// storeBlobs copies the blobs that an increment names into the repository and writes their list, under a temporary
// name; nil when there are none. A delta also lists what findUnstored has found.
//
// The list is written while the blobs are copied, into hints/. If the run dies or fails, the next one finds there
// which blobs the repository has, and reads none of them again.
func (b *backup) storeBlobs(ctx context.Context, stamp repository.Stamp, named *repository.BlobNames) (
	*history.BlobList, error) {
	b.transformed = b.transformed || named.Transformed()
	if b.Blobs.Directory == "" && b.Blobs.Required && !b.Blobs.None && (named.Len() > 0 || named.Transformed()) {
		refers := "refers"
		if named.Len() == 0 {
			refers = "has transformed records, which may refer"
		}
		return nil, fault.New(fault.Usage, "Data.fs %s to new blobs, and no blob directory is given", refers).
			Keeping("nothing was published").
			Remedy("to back up the blobs, give the blob directory with --blobs\n" +
				"if another tool copies the blobs, give --no-blobs")
	}
	total := named.Len() + b.unstored.Len()
	if total == 0 {
		return nil, nil
	}
	sort.Sort(&b.unstored)
	described := func(known iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
		if b.unstored.Len() == 0 {
			return named.Described(known)
		}
		return blob.Merge(named.Described(known), b.unstored.Described(known))
	}
	file := string(stamp) + layout.BlobsExt
	if b.Blobs.Directory == "" {
		return b.writeList(ctx, file, "", described(b.listedBefore(ctx)))
	}
	store, err := blob.Open(string(b.Repository), blob.Store)
	if err != nil {
		return nil, b.unwritable(err)
	}
	defer store.Close()
	from, err := openBlobs(b.Blobs.Directory, b.live)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	var once sync.Once
	from.onUnread = func(err error) {
		once.Do(func() {
			b.Log.Warn("the blobs that a pack has moved cannot be read, and are not backed up", "data", b.Data,
				"err", err)
		})
	}
	known, err := b.unpublishedLists(ctx, store)
	if err != nil {
		return nil, err
	}
	want := described(blob.Merge(append(known, b.listedBefore(ctx))...))
	var lost, different atomic.Int64
	o := blob.Options{Link: b.Blobs.Link, Progress: func(int64) { b.Moved() }, Have: func(bl blob.Blob) (bool, error) {
		has, err := b.isStored(ctx, store, bl)
		if bl.State == blob.Stored && !has {
			lost.Add(1)
		}
		if has && differs(from, bl) && different.Add(1) <= namedLacking {
			b.Log.Warn("a blob and its backup differ in size, so one of them is damaged",
				"file", from.Path(bl.ID), "repository", store.Path(bl.ID),
				"next", repository.LargerBlobStep(b.Repository.String(), b.live, b.Blobs.Directory).String())
		}
		return has, err
	}}
	var lacking lackingBlobs
	var done, bytes int64
	copied := func(yield func(blob.Blob, error) bool) {
		for bl, err := range store.Put(ctx, want, crashpoint.Wrap[blob.Source](ctx, from), o) {
			if err != nil && ctx.Err() == nil && (bl.State == blob.Missing || errors.Is(err, fault.Corrupt)) {
				lacking.add(bl.ID, err)
				continue
			}
			if !yield(bl, b.uncopied(err)) {
				return
			}
			b.brought = bl.ID
			if done, bytes = done+1, bytes+bl.Size; b.Blobs.Progress != nil {
				b.Blobs.Progress(done, int64(total), bytes)
			}
		}
	}
	list, err := b.writeList(ctx, file, "", copied)
	if n := lost.Load(); n > 0 && err == nil {
		b.Log.Warn("blobs in the repository were missing or damaged: those that the blob directory has were copied "+
			"again", "repository", b.Repository, "blobs", n)
	}
	if err != nil || lacking.ids.Len() == 0 {
		return list, err
	}
	rest, err := b.explainLacking(ctx, from.Tree, &lacking)
	if err != nil {
		return nil, err
	}
	return b.addToList(ctx, file, blob.Merge(rest, b.storeMisnamed(ctx, store, from, lacking.misnamed)))
}

// differs reports whether the blob directory has a stored blob with another size. What it lacks may be packed away.
func differs(dir blobDirectory, bl blob.Blob) bool {
	same, err := dir.Has(bl)
	any, _ := dir.Has(blob.Blob{ID: bl.ID, State: blob.Elsewhere})
	return err == nil && !same && any
}

// isStored reports whether the repository has the content of a listed blob: by its size, with BlobOptions.Deep by its
// hash.
func (b *backup) isStored(ctx context.Context, store *blob.Tree, bl blob.Blob) (bool, error) {
	switch {
	case bl.State != blob.Stored:
		return false, nil
	case b.Blobs.Deep:
		return blob.Check(ctx, store, bl) == nil, ctx.Err()
	}
	return store.Has(bl)
}

// findUnstored finds the blobs that the chain names and the repository does not have: those of backups without a blob
// directory, those that repozo made, and those that the directory lacked then and has now. With BlobOptions.Deep these
// are also those that the repository has lost or that are damaged. The next delta brings and lists them, an empty one
// if nothing was committed: so they reach the targets and the standbys, too.
func (b *backup) findUnstored(ctx context.Context) error {
	last := b.prev.Entry.Ref()
	if b.Blobs.Directory == "" || b.hint.Blobs == last && b.hint.Examined == last && !b.Blobs.Deep && !b.isBack() {
		return nil
	}
	b.searched = true
	chain, _, err := repository.ChainTo(ctx, b.log, *b.prev)
	if err != nil {
		return err
	}
	store, err := blob.Open(string(b.Repository), blob.Store)
	if err != nil {
		return b.unwritable(err)
	}
	defer store.Close()
	from, err := openBlobs(b.Blobs.Directory, b.live)
	if err != nil {
		return err
	}
	defer from.Close()
	unstored := errors.New("unstored")
	look := func(ctx context.Context, bl blob.Blob) error {
		has, err := true, error(nil)
		switch {
		case bl.State == blob.Elsewhere:
			has = false
		case bl.State == blob.Missing || bl.State == blob.Packed:
			has = !from.hasAny(bl.ID)
		case bl.State == blob.Stored && b.Blobs.Deep:
			has, err = b.isStored(ctx, store, bl)
		}
		if err == nil && !has {
			err = unstored
		}
		return err
	}
	var lacking []blob.ID
	for bl, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, b.Repository, chain), blobstore.Jobs, look) {
		switch {
		case err == unstored:
			b.unstored.Add(bl.ID)
		case err != nil:
			return err
		case bl.State == blob.Missing && len(lacking) < namedLacking:
			lacking = append(lacking, bl.ID)
		}
	}
	if err := b.findUnlisted(ctx, chain); err != nil {
		return err
	}
	b.hint.Lacking = lacking
	if b.unstored.Len() == 0 {
		b.hint.Blobs, b.hint.Examined = last, last
	}
	return nil
}

// isBack reports whether the blob directory has a blob that it lacked.
func (b *backup) isBack() bool {
	if len(b.hint.Lacking) == 0 {
		return false
	}
	from, err := openBlobs(b.Blobs.Directory, b.live)
	if err != nil {
		return false // new blobs alone need it
	}
	defer from.Close()
	return from.hasAny(b.hint.Lacking...)
}

// listedBefore returns what the lists of the chain tell of the blobs that a new increment lists again. What cannot be
// read now, is read in the blob directory.
func (b *backup) listedBefore(ctx context.Context) iter.Seq2[blob.Blob, error] {
	if b.last == nil || b.prev != nil && b.unstored.Len() == 0 {
		return blob.Each(nil)
	}
	chain, missing, err := repository.ChainTo(ctx, b.log, *b.last)
	if err != nil || missing != "" {
		return blob.Each(nil)
	}
	return b.asFarAsGood(repository.AllBlobs(ctx, b.Repository, chain))
}

// uncopied returns the error of a blob as that of the blob directory or of the repository.
func (b *backup) uncopied(err error) error {
	if _, reading := errors.AsType[*blob.ReadError](err); reading {
		return fault.New(nil, "the blob directory %s cannot be read", b.Blobs.Directory).Because(err).
			Keeping("nothing was published")
	}
	return b.unwritable(err)
}

// asFarAsGood ends a list before its first error.
func (b *backup) asFarAsGood(list iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		for bl, err := range list {
			if err != nil {
				b.Log.Info("a blob list cannot be read to its end: the blobs are read again", "repository",
					b.Repository, "err", err)
				return
			}
			if !yield(bl, nil) {
				return
			}
		}
	}
}

// listName returns the name of a list until it is published.
func (b *backup) listName(file string) string { return layout.HintsDir + "/" + b.temporary(file) }

// unpublishedLists returns the lists that runs have left that died or failed, and that of the journal behind the last
// increment. They are removed when an increment is published.
func (b *backup) unpublishedLists(ctx context.Context, store *blob.Tree) (lists []iter.Seq2[blob.Blob, error],
	err error) {
	entries, err := b.Repository.List(ctx, layout.HintsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	b.oldLists = nil
	lists = append(lists, repository.Blobs(ctx, b.Repository, b.journaled))
	for _, e := range entries {
		name := layout.HintsDir + "/" + e.Name()
		if !strings.Contains(name, layout.BlobsExt+".") {
			continue
		}
		b.oldLists = append(b.oldLists, b.Repository.Path(name))
		lists = append(lists, b.storedOf(ctx, store, name))
	}
	return lists, nil
}

// writeList writes the list that will get the name file, and returns what the entry says of it. After an error, the
// blobs so far are there.
func (b *backup) writeList(ctx context.Context, file, part string, blobs iter.Seq2[blob.Blob, error]) (
	*history.BlobList, error) {
	if err := b.Repository.MakeDir(ctx, layout.HintsDir); err != nil {
		return nil, err
	}
	f, err := b.create(b.listName(file) + part)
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
			return nil, b.unwritable(err)
		}
	}
	if err := errors.Join(w.Close(), f.Sync()); err != nil {
		return nil, b.unwritable(err)
	}
	list := &history.BlobList{File: file, Count: w.Count, Bytes: w.Bytes}
	sum.Sum(list.SHA256[:0])
	return list, nil
}

// addToList adds blobs to a list that was written.
func (b *backup) addToList(ctx context.Context, file string, more iter.Seq2[blob.Blob, error]) (*history.BlobList,
	error) {
	const whole = ".whole"
	temp := b.listName(file)
	f, err := b.Repository.OpenAt(ctx, temp+durable.TempSuffix)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list, err := b.writeList(ctx, file, whole, blob.Merge(blob.Read(f), more))
	if err != nil {
		return nil, err
	}
	return list, b.unwritable(durable.Rename(b.tempPath(temp+whole), b.tempPath(temp)))
}

// tellBlobsOut warns when an increment was published without the blobs that it names, and when one before it was and
// they are still not backed up. That is a finding.
func (b *backup) tellBlobsOut(ctx context.Context, inc repository.Increment) {
	_, before := b.findings.Get(finding.BlobsLeftOut)
	named := inc.Entry.Data.Blobs != nil || b.transformed || before
	if !named || b.Blobs.Directory != "" || b.Blobs.None {
		return
	}
	b.findings.Keep(ctx, b.Log, finding.LeftOut(b.Repository.String()))
	b.Blobs.Told.Do(func() {
		if b.transformed {
			b.Log.Warn("Data.fs has transformed records, which may refer to blobs, and no blob is backed up; give "+
				"the blob directory with --blobs, or --no-blobs if there is none or another tool backs it up",
				"data", b.Data)
			return
		}
		b.Log.Warn("Data.fs refers to blobs, and they are not backed up; give the blob directory with --blobs, or "+
			"--no-blobs if another tool backs them up", "data", b.Data)
	})
}

// listsPublished is called for an increment that was published. It forgets what runs before this one have left, and
// records whether the repository has all blobs of the chain, and one of the new ones.
func (b *backup) listsPublished(inc repository.Increment) {
	if err := durable.Remove(b.oldLists...); err != nil {
		b.Log.Info("old blob lists could not be removed: the next run reads them again", "repository",
			b.Repository, "err", err)
	}
	if b.brought != (blob.ID{}) {
		b.hint.Sample.Add(*inc.Entry, b.brought)
		b.brought = blob.ID{}
	}
	before := b.prev == nil || b.hint.Blobs == b.prev.Entry.Ref()
	if b.Blobs.Directory != "" || before && inc.Entry.Data.Blobs == nil {
		b.hint.Blobs = inc.Entry.Ref()
	}
	before = b.prev == nil || b.hint.Examined == b.prev.Entry.Ref()
	if b.Blobs.Directory != "" || before && !b.transformed {
		b.hint.Examined = inc.Entry.Ref()
	}
}

// keepList takes its name from a list that is not published, so that the next run need not read its blobs again.
func (b *backup) keepList(ctx context.Context, file string) error {
	to := layout.HintsDir + "/" + file + "." + randomID() + durable.TempSuffix
	if err := b.Repository.Rename(ctx, file, to); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
