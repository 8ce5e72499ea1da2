// Package blobstore compares the blobs that lists name with the files in blobs/ of a repository, by names and sizes.
// It reads no blob and changes nothing.
package blobstore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// Expected is what a comparison with the store of a repository keeps of a blob: 24 bytes.
type Expected struct {
	blob.ID
	size int64 // settled: nothing is left to check
}

const settled = -1

// unsized has the size of a blob that no list has as stored, by its state.
var unsized = map[blob.State]int64{blob.Elsewhere: -2, blob.Packed: -3, blob.Missing: -4}

// Expect returns what the store should have of a listed blob.
func Expect(b blob.Blob) Expected {
	if b.State != blob.Stored {
		b.Size = unsized[b.State]
	}
	return Expected{b.ID, b.Size}
}

// Ignore returns a blob that the store may have or not.
func Ignore(id blob.ID) Expected { return Expected{id, settled} }

// State returns the state of the blob in its list.
func (k Expected) State() blob.State {
	for state, size := range unsized {
		if size == k.size {
			return state
		}
	}
	return blob.Stored
}

// Jobs is how many blobs are read or removed at once: most are small, and a place may be far away.
const Jobs = 16

// Dirs yields all directories that a store can have.
func Dirs(yield func(string) bool) {
	for part := range whole.parts(nil, true) {
		if !yield(part.dir) {
			return
		}
	}
}

// storePart is a directory of a store, and the blobs that it should have.
type storePart struct {
	dir   string
	known []Expected
}

// Share is one of several sets of the directories of a store. Millions of blobs are compared share by share.
type Share struct{ Index, Of int }

// whole is the share with all directories.
var whole = Share{Of: 1}

// Shares yields the shares of n blobs, such that each has at most about limit.
func Shares(n, limit int) iter.Seq[Share] {
	return func(yield func(Share) bool) {
		s := Share{Of: min(n/limit+1, 256)}
		for s.Index < s.Of && yield(s) {
			s.Index++
		}
	}
}

// Has reports whether the blobs of an object belong to the share.
func (s Share) Has(oid filestorage.OID) bool { return int(oid&0xff)%s.Of == s.Index }

// parts yields the directories of the share with the sorted blobs: all of them, or those with a blob to check.
func (s Share) parts(known []Expected, all bool) iter.Seq[storePart] {
	return func(yield func(storePart) bool) {
		rest := known
		for dir := range filestorage.OID(256) {
			n := 0
			for n < len(rest) && rest[n].OID&0xff == dir {
				n++
			}
			part := storePart{path.Dir(blob.Store.Path(dir, 0)), rest[:n]}
			rest = rest[n:]
			isOpen := slices.ContainsFunc(part.known, func(k Expected) bool { return k.size != settled })
			if (all && s.Has(dir) || isOpen) && !yield(part) {
				return
			}
		}
	}
}

// listedAtOnce is how many directories of a store are listed at once: a place may be far away, and each may have
// thousands of names.
const listedAtOnce = 16

// listingJobs returns how many directories to list at once for n blobs: those of a large store take much memory.
func listingJobs(n int) int {
	if n > 1<<17 {
		return listedAtOnce / 4
	}
	return listedAtOnce
}

// Compare compares blobs with the names and sizes in the store. It sorts known and settles it. It calls bad for
// each blob that the repository does not have, or not with its size, and strange for each file that is none of them,
// unless it is nil.
func Compare(ctx context.Context, src backend.Source, known []Expected, bad func(Expected, error),
	strange func(name string, e fs.DirEntry)) error {
	return whole.Compare(ctx, src, known, bad, strange)
}

// Compare is the function Compare for the directories of a share, to which all known blobs belong.
func (s Share) Compare(ctx context.Context, src backend.Source, known []Expected, bad func(Expected, error),
	strange func(name string, e fs.DirEntry)) error {
	slices.SortFunc(known, func(a, b Expected) int {
		return cmp.Or(cmp.Compare(a.OID&0xff, b.OID&0xff), a.Compare(b.ID))
	})
	if strange == nil {
		if err := settleFound(ctx, src, known, bad); err != nil {
			return err
		}
	}

	list := func(ctx context.Context, part storePart) (l listing) {
		l.entries, l.err = src.List(ctx, part.dir)
		return l
	}
	for part, there := range streams.Ahead(ctx, s.parts(known, strange != nil), listingJobs(len(known)), list) {
		if there.err != nil && !errors.Is(there.err, fs.ErrNotExist) {
			return there.err
		}
		for _, e := range there.entries {
			i, listed := slices.BinarySearchFunc(part.known, e.Name(), func(k Expected, name string) int {
				return cmp.Compare(path.Base(blob.Store.Path(k.OID, k.TID)), name)
			})
			switch {
			case listed && part.known[i].size != settled:
				part.known[i].settle(ctx, src, e, bad)
			case !listed && strange != nil && !strings.HasSuffix(e.Name(), durable.TempSuffix):
				strange(part.dir+"/"+e.Name(), e)
			}
		}
		for _, k := range part.known {
			if k.size != settled {
				bad(k, k.lost(src, fs.ErrNotExist))
			}
		}
	}
	return ctx.Err()
}

// listing is the answer to a request for names.
type listing struct {
	entries []fs.DirEntry
	err     error
}

// The limits of the number of blobs that one job of settleFound looks for.
const (
	fewestSought = 16
	mostSought   = 2000
)

// settleFound settles those of the sorted blobs that a remote store finds by their names. The cost follows the number
// of these blobs, and neither the size of the store nor its 256 directories.
func settleFound(ctx context.Context, src backend.Source, known []Expected, bad func(Expected, error)) error {
	if !dirlimit.MayFind(src) {
		return nil
	}

	top := path.Dir(blob.Store.Temp())
	nameOf := func(k Expected) string { return blob.Store.Path(k.OID, k.TID)[len(top)+1:] }
	find := func(ctx context.Context, some []Expected) (l listing) {
		names := make([]string, len(some))
		for i, k := range some {
			names[i] = nameOf(k)
		}
		l.entries, l.err = dirlimit.Find(ctx, src, top, names)
		return l
	}

	size := min(max(len(known)/listedAtOnce+1, fewestSought), mostSought)
	for some, found := range streams.Ahead(ctx, slices.Chunk(known, size), listedAtOnce, find) {
		if found.err != nil {
			return found.err
		}
		for _, e := range found.entries {
			i, _ := slices.BinarySearchFunc(some, e.Name(), func(k Expected, name string) int {
				return cmp.Compare(nameOf(k), name)
			})
			if some[i].size != settled {
				some[i].settle(ctx, src, e, bad)
			}
		}
	}
	return nil
}

// settle compares a blob with its file, and calls bad if they differ.
func (k *Expected) settle(ctx context.Context, src backend.Source, e fs.DirEntry, bad func(Expected, error)) {
	if err := k.compare(ctx, src, e); err != nil {
		bad(*k, err)
	}
	k.size = settled
}

// TIDOf returns the transaction of a file in a store. It is an error when the name is not that of a blob.
func TIDOf(e fs.DirEntry) (filestorage.TID, error) {
	_, tid, _ := strings.Cut(e.Name(), ".")
	return filestorage.ParseTID(tid)
}

// ErrPackedAway is the cause of the error for a blob that is listed as packed away.
var ErrPackedAway = errors.New("a pack removed the blob before a backup could copy it, so no repository has it")

// ErrGivenUp is the cause of the error for a blob that is listed as missing.
var ErrGivenUp = errors.New("it was missing from the blob directory when Data.fs was backed up")

// lost returns the error for a blob that the repository does not have.
func (k Expected) lost(src backend.Source, err error) error {
	var why error
	switch k.size {
	case unsized[blob.Elsewhere]:
		why = errors.New("no backup with --blobs has copied it there")
	case unsized[blob.Packed]:
		return fault.New(fault.Gap, "%s does not have the %s", src, k.ID).Because(ErrPackedAway)
	case unsized[blob.Missing]:
		why = ErrGivenUp
	default:
		return backend.LostBlob(src, k.ID, err)
	}
	return fault.New(fault.Gap, "%s does not have the %s", src, k.ID).Because(why).
		Remedy("if the blob directory or its .old directory still has the blob: %s\n"+
			"otherwise, copy the blob from another repository",
			fault.Run("backup", "--deep", "--blobs", "DIR"))
}

// compare returns the error of a file that cannot be the blob.
func (k Expected) compare(ctx context.Context, src backend.Source, e fs.DirEntry) error {
	fi, err := e.Info()
	switch {
	case errors.Is(err, fs.ErrNotExist): // removed meanwhile
		return k.lost(src, err)
	case err == nil && !fi.Mode().IsRegular():
		odd := backend.NotFile(src, blob.Store.Path(k.OID, k.TID), fi.Mode(), "regular file")
		return fault.New(nil, "").Because(odd).Remedy("%s", k.restore(src))
	case err == nil && k.size >= 0 && fi.Size() != k.size:
		name := blob.Store.Path(k.OID, k.TID)
		err := fault.New(fault.Corrupt, "%s has %d bytes, but its blob list records %d", fault.Path(src, name),
			fi.Size(), k.size).Remedy("%s", k.restore(src))
		return backend.Damaged(src.String(), extent.Mark(err, extent.Of(extent.Size, name)))
	case err == nil && backend.IsFrozen(fi):
		if err := streams.TryOpen(ctx, src, blob.Store.Path(k.OID, k.TID)); errors.Is(err, backend.ErrFrozen) {
			return err
		}
	}
	return err
}

// restore returns the next step for a file that cannot be the blob: the same as for a lost one.
func (k Expected) restore(src backend.Source) fault.Step {
	return fault.NextStep(backend.LostBlob(src, k.ID, fs.ErrNotExist))
}
