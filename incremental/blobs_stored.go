package incremental

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"path"
	"slices"
	"sort"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// knownBlob is what a comparison with the store of a repository keeps of a blob: 24 bytes.
type knownBlob struct {
	blob.ID
	size int64 // settled: nothing is left to check
}

const settled = -1

// unsized has the size of a blob that no list has as stored, by its state.
var unsized = map[blob.State]int64{blob.Elsewhere: -2, blob.Packed: -3, blob.Missing: -4}

// comparedBlobs is how many blobs FindLackingBlobs compares at once.
const comparedBlobs = 1 << 18

// FindLackingBlobs looks for n blobs, by names and sizes: in a tree, which may be nil, and then in the repository. It
// returns those that neither has, and the size of what the tree lacks, in bytes. It calls why for each blob that it
// returns, in no order. A long list is read several times, because its blobs would take too much memory at once.
func FindLackingBlobs(ctx context.Context, src backend.Source, tree *blob.Tree, list iter.Seq2[blob.Blob, error],
	n int, why func(blob.ID, error)) (lacking iter.Seq2[blob.Blob, error], size int64, err error) {
	var found idList
	parts := filestorage.OID(min(n/comparedBlobs+1, 256))
	for part := range parts {
		// A slice that grows would take twice the memory. n may be the word of a damaged entry.
		known := make([]knownBlob, 0, min(n/int(parts)+n/100, 2*comparedBlobs))
		inPart := func(yield func(blob.Blob, error) bool) {
			for b, err := range list {
				if (err != nil || b.OID&0xff%parts == part) && !yield(b, err) {
					return
				}
			}
		}
		for b, err := range blob.Parallel(ctx, inPart, blobJobs, lacksIn(tree)) {
			switch {
			case err == errHas:
				continue
			case err != nil:
				return nil, 0, err
			case b.State != blob.Stored:
				b.Size = unsized[b.State]
			default:
				size += b.Size
			}
			known = append(known, knownBlob{b.ID, b.Size})
		}
		err := compareStore(ctx, src, known, func(k knownBlob, err error) {
			found.add(k.ID)
			why(k.ID, err)
		}, nil)
		if err != nil {
			return nil, 0, err
		}
	}
	sort.Sort(&found)
	return found.all, size, nil
}

var errHas = errors.New("the tree has it")

// lacksIn returns a function that returns nil for a blob that the tree lacks, and errHas for others.
func lacksIn(tree *blob.Tree) func(context.Context, blob.Blob) error {
	return func(_ context.Context, b blob.Blob) error {
		if tree == nil {
			return nil
		}
		has, err := tree.Has(b)
		if has {
			return errHas
		}
		return err
	}
}

// storePart is a directory of a store, and the blobs that it should have.
type storePart struct {
	dir   string
	known []knownBlob
}

// parts yields the directories of a store with the sorted blobs, all of them or those that have some.
func parts(known []knownBlob, all bool) iter.Seq[storePart] {
	return func(yield func(storePart) bool) {
		rest := known
		for dir := range filestorage.OID(256) {
			n := 0
			for n < len(rest) && rest[n].OID&0xff == dir {
				n++
			}
			part := storePart{path.Dir(blob.Store.Path(dir, 0)), rest[:n]}
			if rest = rest[n:]; (all || n > 0) && !yield(part) {
				return
			}
		}
	}
}

// listedAtOnce is how many directories of a store are listed at once: a place may be far away, and each may have
// thousands of names.
const listedAtOnce = 4

// compareStore compares blobs with the names and sizes in the store. It sorts known and settles it. It calls bad for
// each blob that the repository does not have, or not with its size, and strange for each file that is none of them,
// unless it is nil.
func compareStore(ctx context.Context, src backend.Source, known []knownBlob, bad func(knownBlob, error),
	strange func(name string, e fs.DirEntry)) error {
	slices.SortFunc(known, func(a, b knownBlob) int {
		return cmp.Or(cmp.Compare(a.OID&0xff, b.OID&0xff), a.Compare(b.ID))
	})
	type listing struct {
		entries []fs.DirEntry
		err     error
	}
	list := func(ctx context.Context, part storePart) (l listing) {
		l.entries, l.err = src.List(ctx, part.dir)
		return l
	}
	for part, there := range streams.Ahead(ctx, parts(known, strange != nil), listedAtOnce, list) {
		if there.err != nil && !errors.Is(there.err, fs.ErrNotExist) {
			return there.err
		}
		for _, e := range there.entries {
			i, listed := slices.BinarySearchFunc(part.known, e.Name(), func(k knownBlob, name string) int {
				return cmp.Compare(path.Base(blob.Store.Path(k.OID, k.TID)), name)
			})
			switch {
			case listed && part.known[i].size != settled:
				if err := part.known[i].compare(src, e); err != nil {
					bad(part.known[i], err)
				}
				part.known[i].size = settled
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

// tidOfBlob returns the transaction of a file in a store. It is an error when the name is not that of a blob.
func tidOfBlob(e fs.DirEntry) (filestorage.TID, error) {
	_, tid, _ := strings.Cut(e.Name(), ".")
	return filestorage.ParseTID(tid)
}

// isAhead reports whether a transaction is later than all increments: a journal may have brought it, or one of them is
// under way with it.
func (p *Past) isAhead(tid filestorage.TID) bool {
	return len(p.Increments) == 0 || tid > p.Increments[len(p.Increments)-1].Entry.Data.LastTID
}

// ErrPackedAway is the reason why a repository lacks a blob that is recorded as packed away. That is no damage.
var ErrPackedAway = errors.New("a pack had removed it before a backup could bring it, so no copy has it")

// lost returns the error for a blob that the repository does not have.
func (k knownBlob) lost(src backend.Source, err error) error {
	why := ""
	switch k.size {
	case unsized[blob.Elsewhere]:
		why = "no backup with --blobs has brought it there"
	case unsized[blob.Packed]:
		return fault.New(fault.Gap, "%s does not have the %s", src, k.ID).Because(ErrPackedAway)
	case unsized[blob.Missing]:
		why = "the blob directory lacked it when Data.fs was backed up"
	default:
		return backend.LostBlob(src, k.ID, err)
	}
	return fault.New(fault.Gap, "%s does not have the %s: %s", src, k.ID, why).
		Remedy("if the blob directory or its .old still has it: zodbrepl backup --deep --blobs DIR; else bring it " +
			"from another repository")
}

// compare returns the error of a file that cannot be the blob.
func (k knownBlob) compare(src backend.Source, e fs.DirEntry) error {
	fi, err := e.Info()
	switch {
	case errors.Is(err, fs.ErrNotExist): // removed meanwhile
		return k.lost(src, err)
	case err == nil && !fi.Mode().IsRegular():
		odd := backend.NotFile(src, blob.Store.Path(k.OID, k.TID), fi.Mode(), "regular file")
		return fault.New(nil, "").Because(odd).Remedy("%s", k.restore(src))
	case err == nil && k.size >= 0 && fi.Size() != k.size:
		return fault.New(fault.Corrupt, "%s/%s has %d bytes, and its list has %d", src, blob.Store.Path(k.OID, k.TID),
			fi.Size(), k.size).
			Remedy("%s", k.restore(src))
	}
	return err
}

// restore returns the next step for a file that cannot be the blob: the same as for a lost one.
func (k knownBlob) restore(src backend.Source) fault.Step {
	return fault.NextStep(backend.LostBlob(src, k.ID, fs.ErrNotExist))
}
