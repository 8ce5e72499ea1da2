package restore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/durable"
)

// listReplaced lists the blobs that only the old output names. It keeps what an earlier run has listed and not moved.
//
// A blob that the old output does not name is not listed: it may be that of another Data.fs, whose server uses the
// directory, too.
func (r *recovery) listReplaced(ctx context.Context) error {
	if r.Blobs.Directory == "" || r.IfMissing {
		return nil
	}
	names, err := r.namedByOutput(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		r.Log.Warn("the old output is damaged, so its obsolete blobs stay in the blob directory", "data",
			r.Output, "err", err)
		names = blob.Each(nil)
	}
	return durable.Write(r.blobList(), r.Output, func(w io.Writer) error {
		list := blob.NewWriter(w)
		for b, err := range blob.Without(blob.Merge(r.replaced(), names), r.named.All()) {
			if err == nil {
				err = list.Write(b)
			}
			if err != nil {
				return err
			}
		}
		return list.Close()
	})
}

// namedByOutput yields the blobs that the old output names where it differs from the moment.
func (r *recovery) namedByOutput(ctx context.Context) (iter.Seq2[blob.Blob, error], error) {
	old, closer, err := filestorage.Open(r.Output)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, filestorage.ErrNotFileStorage) {
		return blob.Each(nil), nil
	}
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	from := max(r.common, filestorage.MagicSize)
	ext, err := old.Committed(ctx, from)
	if err != nil {
		return nil, err
	}
	return incremental.FindBlobs(ctx, old, from, ext.End, blob.InDirectory(r.Blobs.Directory).IfPresent())
}

// replaced yields the blobs that a run has listed to be moved.
func (r *recovery) replaced() iter.Seq2[blob.Blob, error] {
	return func(yield func(blob.Blob, error) bool) {
		f, err := durable.Open(r.blobList(), os.O_RDONLY, 0)
		if errors.Is(err, fs.ErrNotExist) {
			return
		}
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		defer f.Close()
		for b, err := range blob.Read(f) {
			if err != nil {
				err = fault.New(nil, "%s", f.Name()).Because(err).
					Remedy("remove this file; the blobs that it lists then stay in the blob directory")
			}
			if !yield(b, err) {
				return
			}
		}
	}
}

// moveReplaced moves the blobs that no record names any more to <directory>.replaced, or removes them if a pack has
// given them up. A run that dies leaves the list, so the next one moves the others.
func (r *recovery) moveReplaced(ctx context.Context) (err error) {
	dir := r.Blobs.Directory
	if dir == "" {
		return nil
	}
	defer func() {
		if err != nil {
			err = fault.New(nil, "%s is recovered, but the blobs that it no longer uses could not be moved from %s",
				r.Output, dir).Because(err).Keeping("these blobs are intact, and do no harm there").
				Remedy("recover again")
		}
	}()
	some := false
	for _, err := range r.replaced() {
		if err != nil {
			return err
		}
		some = true
		break
	}
	if some && (r.KeepsBlobs == nil || !r.KeepsBlobs(ctx, r.Source)) {
		if err := r.moveTo(ctx, dir+replacedExt); err != nil {
			return err
		}
	}
	return durable.Remove(r.blobList())
}

func (r *recovery) moveTo(ctx context.Context, dir string) error {
	from, err := openBlobs(r.Blobs.Directory)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer from.Close()
	obsolete := blob.Without(r.replaced(), r.named.All())
	if r.removesBlobs || r.InPlace && !r.Discard {
		if left, err := r.removeObsolete(ctx, from, obsolete); left == 0 || err != nil {
			return err
		}
	}

	to, err := r.makeBlobs(dir)
	if err != nil {
		return err
	}
	defer to.Close()
	r.res.ReplacedBlobs, err = from.MoveTo(ctx, to, obsolete)
	return err
}

// removeObsolete removes the blobs that a pack has given up or that are backed up. It returns how many it has left,
// also because a kept Data.fs may refer to them.
func (r *recovery) removeObsolete(ctx context.Context, tree *blob.Tree, obsolete iter.Seq2[blob.Blob, error]) (
	left int, _ error,
) {
	kept := lastKept(r.Output)
	for b, err := range obsolete {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return left, err
		}
		if b.TID <= kept || !r.removesBlobs && !isBackedUp(ctx, r.Source, tree, b.ID) {
			left++
		} else if err := tree.Remove(b.ID); err != nil {
			return left, err
		}
	}
	return left, nil
}

// isBackedUp reports whether a source has the bytes of a blob, or an interrupted run has removed that blob.
func isBackedUp(ctx context.Context, src backend.Source, tree *blob.Tree, id blob.ID) bool {
	own, err := hashOfBlob(ctx, tree, id)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	stored, err := hashOfBlob(ctx, blob.In(src), id)
	return err == nil && stored == own
}

func hashOfBlob(ctx context.Context, from blob.Source, id blob.ID) (sum [sha256.Size]byte, err error) {
	in, err := from.OpenBlob(ctx, id)
	if err != nil {
		return sum, err
	}
	defer in.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, &streams.Meter{Ctx: ctx, R: in})
	return [sha256.Size]byte(hash.Sum(nil)), err
}

// lastKept returns the last transaction of the files <output>[.<n>].replaced: 0 if there is no such file, and the
// greatest tid if the end of one is unknown.
func lastKept(output string) (last filestorage.TID) {
	const unknown = ^filestorage.TID(0)
	dir := filepath.Dir(output)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return unknown
	}

	keptName := regexp.MustCompile(`^(\.\d+)?\.replaced$`)
	for _, e := range entries {
		suffix, isBeside := strings.CutPrefix(e.Name(), filepath.Base(output))
		if !isBeside || !keptName.MatchString(suffix) {
			continue
		}
		f, closer, err := filestorage.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			return unknown
		}
		_, tid := endOfFile(f)
		closer.Close()
		last = max(last, cmp.Or(tid, unknown))
	}
	return last
}
