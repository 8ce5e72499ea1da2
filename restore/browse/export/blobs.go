package export

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/timeline"
)

// namedBlobs is how many missing blobs are logged one by one.
const namedBlobs = 100

// blobs are those of an export, and where they are.
type blobs struct {
	all        timeline.Blobs
	repository blob.Source // nil: there is none
	trees      *timeline.Trees
	// elsewhere has the blobs that the repository does not have: true if no tree has them either.
	elsewhere map[blob.ID]bool
	// near has the blobs that are read from the trees first, although the repository has them.
	near map[blob.ID]bool
}

// findBlobs looks for the blobs by their names and sizes, and reads none.
func (e *exporter) findBlobs(ctx context.Context, f *timeline.File, ids []blob.ID) (_ *blobs, err error) {
	b := &blobs{trees: f.Trees(), elsewhere: map[blob.ID]bool{}, near: map[blob.ID]bool{}}
	if e.res.Blobs = int64(len(ids)); len(ids) == 0 {
		return b, nil
	}
	if b.all, err = f.Describe(ctx, ids); err != nil {
		return nil, err
	}
	why := map[blob.ID]error{}
	if e.Source != nil {
		b.repository = blob.In(e.Source)
		lacks := func(id blob.ID, err error) { why[id] = err }
		_, _, err := repository.FindLackingBlobs(ctx, e.Source, nil, blob.Each(b.all), len(ids), lacks)
		if err != nil {
			return nil, err
		}
	}
	var first error
	for _, one := range b.all {
		size := one.Size
		if cause := why[one.ID]; cause != nil || e.Source == nil {
			if size, err = b.trees.Size(one); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			if b.elsewhere[one.ID] = err != nil; err != nil {
				first = cmp.Or(first, cause, err)
				e.lacks(cmp.Or(cause, err))
			}
		} else if e.prefersTrees {
			if _, err := b.trees.Size(one); err == nil {
				b.near[one.ID] = true
			}
		}
		e.res.BlobBytes += size
		if one.State == blob.Stored && !b.elsewhere[one.ID] {
			e.res.VerifiedBlobs++
		}
	}
	if first != nil && !e.SkipMissingBlobs {
		return nil, e.lacking(first)
	}
	return b, nil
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
		return fault.New(fault.Usage, "the export has %s", fault.Count(e.res.Blobs, "blob")).
			Remedy("%s, or its repository with -r", next)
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
	isLacking, isElsewhere := b.elsewhere[id]
	if isLacking {
		return *b.all.Get(id), nil
	}
	for _, t := range b.trees.All {
		from = append(from, t)
	}
	if b.near[id] {
		from = append(from, b.repository)
	} else if !isElsewhere {
		from = slices.Insert(from, 0, b.repository)
	}
	return *b.all.Get(id), from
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
	if _, err := timeline.CopyBlob(ctx, content, from[0], one); err != nil {
		return nil
	}
	return content
}
