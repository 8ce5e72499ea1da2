package retention

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// errDamagedList is the kind of the error for a blob list without an entry that may have had any blob.
var errDamagedList = errors.New("a blob list is damaged")

// allLists yields the blobs that increments list, and those of lists without an entry: they are of increments that
// are on their way here or in quarantine, or a run has left them that died or failed.
func (r *removal) allLists(ctx context.Context, incs []repository.Increment) (iter.Seq2[blob.Blob, error], error) {
	if r.unnamed == nil {
		r.unnamed = make(map[string]int)
	}
	add := func(name string) { r.unnamed[name] = max(r.unnamed[name], 0) }
	for _, dir := range append([]string{layout.HintsDir}, r.repo.QuarantineDirs()...) {
		entries, err := dirlimit.ListIfAny(ctx, r.repo.Source(), dir)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if dir == layout.HintsDir && strings.Contains(e.Name(), layout.BlobsExt+".") ||
				strings.HasSuffix(e.Name(), layout.BlobsExt) {
				add(dir + "/" + e.Name())
			}
		}
	}
	for _, name := range r.repo.Names() {
		if strings.HasSuffix(name, layout.BlobsExt) && !r.past.Mentions(name) && !slices.Contains(r.loose, name) {
			add(name)
		}
	}
	lists := []iter.Seq2[blob.Blob, error]{repository.AllBlobs(ctx, r.repo.Source(), incs)}
	for name := range r.unnamed {
		lists = append(lists, func(yield func(blob.Blob, error) bool) {
			if err := r.readUnnamed(ctx, name, yield); err != nil {
				yield(blob.Blob{}, fmt.Errorf("%s: %w", fault.Path(r.place, name), err))
			}
		})
	}
	return blob.Merge(lists...), nil
}

// readUnnamed yields the blobs of a list without an entry. No hash shows that it is whole, but it has at least as many
// blobs as an earlier read has found. Only a list in the hints may be unfinished.
func (r *removal) readUnnamed(ctx context.Context, name string, yield func(blob.Blob, error) bool) error {
	f, err := r.repo.Source().Open(ctx, name)
	if errors.Is(err, fs.ErrNotExist) && r.unnamed[name] == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	in, n := &streams.Meter{Ctx: ctx, R: f}, 0
	var b blob.Blob
	for b, err = range blob.Read(in) {
		if err != nil {
			break
		}
		n++
		if r.unnamed[name] = max(r.unnamed[name], n); !yield(b, nil) {
			return nil
		}
	}
	switch {
	case in.Err != nil:
		return in.Err
	case n < r.unnamed[name]:
		return io.ErrUnexpectedEOF
	case path.Dir(name) != layout.HintsDir && (err != nil || n == 0):
		return fault.New(errDamagedList, "the blob list is damaged").Because(err)
	}
	return nil
}
