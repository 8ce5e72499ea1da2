package export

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

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/restore"
)

// namedBlobs is how many missing blobs are logged one by one.
const namedBlobs = 100

// blobs are those of an export, and where they are.
type blobs struct {
	all        []blob.Blob // sorted
	repository blob.Source // nil: there is none
	// trees are the blob directory, and the one to which its last pack has moved blobs.
	trees  []*blob.Tree
	noTree error // why there are none
	// elsewhere has the blobs that the repository does not have: true if no tree has them either.
	elsewhere map[blob.ID]bool
}

func (b *blobs) close() {
	for _, t := range b.trees {
		t.Close()
	}
}

// findBlobs looks for the blobs by their names and sizes, and reads none.
func (e *exporter) findBlobs(ctx context.Context, s *restore.Snapshot, ids []blob.ID) (_ *blobs, err error) {
	b := &blobs{elsewhere: map[blob.ID]bool{}}
	if e.res.Blobs = int64(len(ids)); len(ids) == 0 {
		return b, nil
	}
	defer func() {
		if err != nil {
			b.close()
		}
	}()
	for _, id := range slices.SortedFunc(slices.Values(ids), blob.ID.Compare) {
		b.all = append(b.all, blob.Blob{ID: id, State: blob.Elsewhere})
	}
	b.openTrees(e.Blobs)
	why := map[blob.ID]error{}
	if s != nil {
		b.repository = blob.In(e.Source)
		if err := s.Describe(ctx, b.all); err != nil {
			return nil, err
		}
		lacks := func(id blob.ID, err error) { why[id] = err }
		_, _, err := repository.FindLackingBlobs(ctx, e.Source, nil, blob.Each(b.all), len(ids), lacks)
		if err != nil {
			return nil, err
		}
	}
	var first error
	for _, one := range b.all {
		size := one.Size
		if cause := why[one.ID]; cause != nil || s == nil {
			if size, err = b.sizeInTrees(one); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			if b.elsewhere[one.ID] = err != nil; err != nil {
				first = cmp.Or(first, cause, err)
				e.lacks(cmp.Or(cause, err))
			}
		}
		e.res.BlobBytes += size
	}
	if first != nil && !e.SkipMissingBlobs {
		return nil, e.lacking(first)
	}
	return b, nil
}

// openTrees opens a blob directory. That it cannot be opened matters only if a blob is needed from there.
func (b *blobs) openTrees(dir string) {
	if dir == "" {
		b.noTree = errors.New("no blob directory is given")
		return
	}
	tree, err := blob.OpenDirectory(dir)
	if b.noTree = err; err != nil {
		return
	}
	b.trees = append(b.trees, tree)
	if old, err := blob.OpenDirectory(dir + ".old"); err == nil {
		b.trees = append(b.trees, old)
	}
}

// sizeInTrees returns the size of a blob's file. The error matches fs.ErrNotExist if there is none.
func (b *blobs) sizeInTrees(one blob.Blob) (int64, error) {
	for _, t := range b.trees {
		if has, err := t.Has(one); err != nil {
			return 0, err
		} else if has {
			fi, err := os.Stat(t.Path(one.ID))
			if err != nil {
				return 0, err
			}
			return fi.Size(), nil
		}
	}
	if len(b.trees) == 0 {
		return 0, fault.New(fs.ErrNotExist, "the %s", one.ID).Because(b.noTree)
	}
	return 0, fault.New(fs.ErrNotExist, "%s does not exist", b.trees[0].Path(one.ID))
}

// lacks counts a blob that cannot be exported. It is an error of its own unless such blobs are skipped.
func (e *exporter) lacks(err error) {
	if e.res.LackingBlobs++; e.SkipMissingBlobs && e.res.LackingBlobs <= namedBlobs {
		e.Log.Warn("a blob is missing or damaged: it is exported as an empty file", "err", err)
	}
}

// lacking returns the error about the blobs that cannot be exported, of which err is one.
func (e *exporter) lacking(err error) error {
	next := fault.Text("give the blob directory of the database with --blobs")
	switch {
	case e.Source == nil && e.Blobs == "":
		return fault.New(fault.Usage, "the export has %s", fault.Count(e.res.Blobs, "blob")).Remedy("%s", next)
	case e.Source == nil:
		next = fault.Text("if a pack has removed it, export from a repository with -r")
	default:
		next = fault.Stepf("if a target has it, export from there with -r\n"+
			"if the server still has it, %s", next)
	}
	count := fault.Count(e.res.LackingBlobs, "blob")
	return fault.New(fault.Corrupt, "the export needs %s that cannot be read", count).Because(err).
		Remedy("%s\nto export such blobs as empty files, add --skip-missing-blobs", next)
}

// get returns a blob of the export, and the sources to try for it.
func (b *blobs) get(id blob.ID) (one blob.Blob, from []blob.Source) {
	i, _ := slices.BinarySearchFunc(b.all, id, func(one blob.Blob, id blob.ID) int { return one.Compare(id) })
	isLacking, isElsewhere := b.elsewhere[id]
	if isLacking {
		return b.all[i], nil
	}
	if !isElsewhere {
		from = append(from, b.repository)
	}
	for _, t := range b.trees {
		from = append(from, t)
	}
	return b.all[i], from
}

// Small blobs are read ahead, because the repository may be far away.
const (
	smallBlob  = 512 << 10
	blobsAhead = 16
)

// fetch returns the verified content of a small blob. It returns nil for another one, and after any error: the
// writer reads those by itself.
func (b *blobs) fetch(ctx context.Context, id blob.ID) *bytes.Buffer {
	one, from := b.get(id)
	if one.State != blob.Stored || one.Size > smallBlob || len(from) == 0 {
		return nil
	}
	content := bytes.NewBuffer(make([]byte, 0, one.Size))
	if _, err := copyBlob(ctx, &streams.Sink{W: content}, from[0], one); err != nil {
		return nil
	}
	return content
}

// copyBlob copies a blob, and verifies it if its hash is known.
func copyBlob(ctx context.Context, to *streams.Sink, from blob.Source, one blob.Blob) (size int64, err error) {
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
