package timeline

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Trees are a blob directory, and the one to which its last pack has moved blobs.
type Trees struct {
	All  []*blob.Tree
	none error // why there are none
}

// OpenTrees opens a blob directory. That it cannot be opened matters only if a blob is needed from there.
func OpenTrees(dir string) *Trees {
	if dir == "" {
		return &Trees{none: errors.New("no blob directory is given")}
	}
	tree, err := blob.OpenDirectory(dir)
	if err != nil {
		return &Trees{none: err}
	}
	t := &Trees{All: []*blob.Tree{tree}}
	t.add(dir + ".old")
	return t
}

// add adds a directory if it can be opened.
func (t *Trees) add(dir string) {
	if tree, err := blob.OpenDirectory(dir); err == nil {
		t.All, t.none = append(t.All, tree), nil
	}
}

// Close closes the directories.
func (t *Trees) Close() {
	for _, tree := range t.All {
		tree.Close()
	}
}

// Size returns the size of a blob's file. The error matches fs.ErrNotExist if there is none.
func (t *Trees) Size(one blob.Blob) (int64, error) {
	for _, tree := range t.All {
		if has, err := tree.Has(one); err != nil {
			return 0, err
		} else if has {
			fi, err := os.Stat(tree.Path(one.ID))
			if err != nil {
				return 0, err
			}
			return fi.Size(), nil
		}
	}
	if len(t.All) == 0 {
		return 0, fault.New(fs.ErrNotExist, "the %s", one.ID).Because(t.none)
	}
	return 0, fault.New(fs.ErrNotExist, "%s does not exist", t.All[0].Path(one.ID))
}

// Trees returns those of Source.Blobs.
func (f *File) Trees() *Trees { return f.trees }

// describer returns a function that reads the catalog when it is first called.
func describer(src backend.Source) func(context.Context, []blob.Blob) error {
	var c *catalog.Catalog
	var err error
	return func(ctx context.Context, blobs []blob.Blob) error {
		if c == nil && err == nil {
			c, err = catalog.Read(ctx, src, catalog.Options{})
		}
		if err != nil || len(c.Chains) == 0 {
			return err
		}
		return c.DescribeBlobs(ctx, c.Newest().Increments, blobs)
	}
}

// attachBlobStore lets a Data.fs read its blobs from Source.BlobStore, unless that is of another database.
func (s *Source) attachBlobStore(ctx context.Context, f *File) error {
	if s.BlobStore == nil {
		return nil
	}
	c, err := catalog.Read(ctx, s.BlobStore, catalog.Options{Skim: true})
	if err == nil {
		err = c.Usable()
	}
	if err != nil {
		return err
	}
	chain, err := c.ChainOf(ctx, f.File(), f.End())
	if err != nil {
		return err
	}

	f.Repository = s.BlobStore
	f.describe = func(ctx context.Context, blobs []blob.Blob) error {
		return c.DescribeBlobs(ctx, chain.Increments, blobs)
	}
	return nil
}

// Blobs are sorted.
type Blobs []blob.Blob

// Get returns a blob, which must be among them.
func (b Blobs) Get(id blob.ID) *blob.Blob {
	i, _ := slices.BinarySearchFunc(b, id, blob.Blob.Compare)
	return &b[i]
}

func unknown(ids []blob.ID) Blobs {
	blobs := make(Blobs, 0, len(ids))
	for _, id := range slices.Compact(slices.SortedFunc(slices.Values(ids), blob.ID.Compare)) {
		blobs = append(blobs, blob.Blob{ID: id, State: blob.Elsewhere})
	}
	return blobs
}

// Describe returns blobs with the sizes and hashes that the repository lists. It reads its lists with each call, and
// no blob. The result is complete also with an error, but for those sizes and hashes.
func (f *File) Describe(ctx context.Context, ids []blob.ID) (Blobs, error) {
	blobs := unknown(ids)
	if f.describe == nil || len(blobs) == 0 {
		return blobs, nil
	}
	return blobs, f.describe(ctx, blobs)
}

// Sizes returns the size of each blob, or -1 if that is not known, also with an error.
func (f *File) Sizes(ctx context.Context, ids []blob.ID) ([]int64, error) {
	sizes := make([]int64, len(ids))
	var rest []blob.ID
	for i, id := range ids {
		err := cmp.Or(f.trees.none, ctx.Err())
		if err == nil {
			sizes[i], err = f.trees.Size(blob.Blob{ID: id, State: blob.Elsewhere})
		}
		if err != nil {
			sizes[i], rest = -1, append(rest, id)
		}
	}
	listed, err := f.Describe(ctx, rest)
	for i, id := range ids {
		if sizes[i] < 0 && listed.Get(id).State == blob.Stored {
			sizes[i] = listed.Get(id).Size
		}
	}
	return sizes, cmp.Or(ctx.Err(), err)
}

// Sources returns where a blob may be, the nearest first. The error says that there is no such place.
func (f *File) Sources(one blob.Blob) (all []blob.Source, _ error) {
	for _, t := range f.trees.All {
		all = append(all, t)
	}
	if one.State == blob.Stored {
		all = append(all, blob.In(f.Repository))
	}
	if all == nil {
		return nil, fault.New(fs.ErrNotExist, "the %s", one.ID).Because(f.trees.none)
	}
	return all, nil
}

// CopyBlob copies a blob, and verifies it if its hash is known.
func CopyBlob(ctx context.Context, to io.Writer, from blob.Source, one blob.Blob) (size int64, err error) {
	f, err := blob.OpenListed(ctx, from, one)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if one.State != blob.Stored {
		return io.Copy(to, &streams.Meter{Ctx: ctx, R: f})
	}
	in := &streams.Meter{Ctx: ctx, R: io.LimitReader(f, one.Size+1), Sum: sha256.New()}
	if size, err = io.Copy(to, in); err == nil && !bytes.Equal(in.Sum.Sum(nil), one.SHA256[:]) {
		err = fault.New(fault.Corrupt, "the %s differs from the hash in its list", one.ID)
	}
	return size, err
}
