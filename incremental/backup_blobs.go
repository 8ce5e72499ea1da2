package incremental

import (
	"context"
	"io"
	"iter"
	"sort"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/internal/streams"
)

// BlobOptions says what a backup does with the blobs that Data.fs names.
type BlobOptions struct {
	// Directory is the blob directory. Without it the blobs are listed, but not stored.
	Directory string
	None      bool // they are kept by other means: without a directory, no warning is given
	// Told is done when a warning was given that blobs are left out. The backups of one command share it; nil: this
	// backup has its own.
	Told     *sync.Once
	Required bool // unless None is set, new blobs without a directory are an error, and not a warning
	Link     bool // they get a second name in the repository in place of a copy, where that can be
	// Deep reads the blobs that the repository has, and brings those again that it has lost or that are damaged.
	// Without it only a full does so, and goes by names and sizes.
	Deep bool
	// SkipMissing backs up without the blobs that the directory lacks. Without it they are an error.
	SkipMissing bool
	// Progress receives how many of how many blobs are in the repository, and the size of those in bytes; nil: nobody
	// does. The calls come one after the other.
	Progress func(done, total, bytes int64)
}

// blobCollector collects the blobs that data records name.
type blobCollector struct {
	data *filestorage.File // resolves back pointers, unless known is set
	// known holds the oids of the blobs so far. An object never changes its class, so this suffices for a chain that
	// is read from its beginning, whose Data.fs may no longer exist.
	known *filestorage.Index // used as a compact set of oids; the positions are unused
	ids   idlist.List
}

// add adds a record in the form in which filestorage.Checker passes it.
func (c *blobCollector) add(r filestorage.Record, head []byte) error {
	is := false
	switch {
	case r.DataLen > filestorage.HeadSize || r.DataLen == 0 && r.Back == 0:
		return nil
	case r.DataLen > 0:
		is = filestorage.IsBlob(head)
	case c.known != nil:
		_, is = c.known.Get(r.OID)
	default:
		is = c.data.NamesBlob(r)
	}
	if is {
		c.ids.Add(blob.ID{OID: r.OID, TID: r.TID})
		if c.known != nil {
			c.known.Set(r.OID, 0)
		}
	}
	return nil
}

// NamedBlobs returns the blobs that the transactions of a Data.fs between two positions name, by oid and tid, without
// their size and hash. It takes 16 bytes of memory for each.
func NamedBlobs(ctx context.Context, data *filestorage.File, from, to int64) (iter.Seq2[blob.Blob, error], error) {
	named := blobCollector{data: data}
	check := filestorage.NewChecker(data.Name(), from)
	check.OnRecord = named.add
	in := &streams.Meter{Ctx: ctx, R: data.Section(from, to)}
	if _, err := io.CopyBuffer(check, in, make([]byte, min(max(to-from, 1), 1<<20))); err != nil {
		return nil, err
	}
	sort.Sort(&named.ids)
	return named.ids.All, check.Close()
}
