package repository

import (
	"context"
	"io"
	"io/fs"
	"iter"
	"sort"
	"strings"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/blobstore"
	"zodbrepl/internal/streams"
)

// BlobNames collects the blobs that the records of a Data.fs name: 16 bytes for each. Every command that copies, keeps
// or removes blobs determines them with it. The zero value is for a Data.fs that is read from its beginning.
type BlobNames struct {
	// Judge answers for the records; nil: a zero one.
	Judge *filestorage.BlobJudge
	// Evidence decides for transformed records; nil: none of them counts as a blob.
	Evidence blob.Evidence

	ids         blob.IDList
	sorted      bool
	transformed bool
}

// Add is the OnRecord of the filestorage.Checker that reads the Data.fs. Its error is that of Evidence.
func (n *BlobNames) Add(r filestorage.Record, head []byte) (err error) {
	if n.Judge == nil {
		n.Judge = &filestorage.BlobJudge{}
	}
	id, answer := blob.ID{OID: r.OID, TID: r.TID}, n.Judge.Judge(r, head)
	is := answer == filestorage.BlobYes
	if answer == filestorage.BlobUnknown {
		if n.transformed = true; n.Evidence != nil {
			is, err = n.Evidence(id)
		}
	}
	if is {
		n.ids.Add(id)
		n.sorted = false
	}
	return err
}

// Read adds the records of a Data.fs between two commit boundaries. It calls moved, unless that is nil, whenever it
// has read a part.
func (n *BlobNames) Read(ctx context.Context, data *filestorage.File, from, to int64, moved func()) error {
	n.Judge = data.BlobJudge()
	check := filestorage.NewChecker(data.Name(), from)
	check.OnRecord = n.Add
	in := &streams.Meter{Ctx: ctx, R: streams.ReadSectionTwice(data, data.Name(), from, to)}
	if moved != nil {
		in.Report = func(int64) { moved() }
	}
	if _, err := io.CopyBuffer(check, in, make([]byte, min(max(to-from, 1), 1<<20))); err != nil {
		return err
	}
	return check.Close()
}

// Len returns how many records name a blob.
func (n *BlobNames) Len() int { return n.ids.Len() }

// Transformed reports whether a record was transformed, so that the blobs are only as complete as the Evidence.
func (n *BlobNames) Transformed() bool { return n.transformed }

// All yields the blobs by oid and tid. Nothing is known of their content.
func (n *BlobNames) All() iter.Seq2[blob.Blob, error] {
	if !n.sorted {
		n.sorted = true
		sort.Sort(&n.ids)
	}
	return n.ids.All
}

// Index returns a number below Len that only this blob has, and whether a record names the blob. All must have been
// called since the last Add.
func (n *BlobNames) Index(id blob.ID) (int, bool) {
	i := n.ids.Find(id)
	return i, i < n.ids.Len() && *n.ids.At(i) == id
}

// Described is All with what a sorted list tells of the blobs.
func (n *BlobNames) Described(known iter.Seq2[blob.Blob, error]) iter.Seq2[blob.Blob, error] {
	n.All()
	return n.ids.Described(known)
}

// InList returns the evidence of a sorted list. It reads the list at the first question, into 16 bytes for each blob.
func InList(list iter.Seq2[blob.Blob, error]) blob.Evidence {
	var ids blob.IDList
	read := sync.OnceValue(func() error {
		for b, err := range list {
			if err != nil {
				return err
			}
			ids.Add(b.ID)
		}
		return nil
	})
	return func(id blob.ID) (bool, error) {
		if err := read(); err != nil {
			return false, err
		}
		i := ids.Find(id)
		return i < ids.Len() && *ids.At(i) == id, nil
	}
}

// InStore returns the evidence of the files in blobs/ of a repository. It lists them at the first question.
func InStore(ctx context.Context, src backend.Source) blob.Evidence {
	var ids blob.IDList
	return InList(func(yield func(blob.Blob, error) bool) {
		err := blobstore.Compare(ctx, src, nil, nil, func(_ string, e fs.DirEntry) {
			name, _, _ := strings.Cut(e.Name(), ".")
			oid, oerr := filestorage.ParseOID(name)
			if tid, err := blobstore.TIDOf(e); err == nil && oerr == nil {
				ids.Add(blob.ID{OID: oid, TID: tid})
			}
		})
		if err != nil {
			yield(blob.Blob{}, err)
			return
		}
		sort.Sort(&ids)
		ids.All(yield)
	})
}
