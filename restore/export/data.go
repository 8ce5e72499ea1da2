package export

import (
	"context"
	"errors"
	"io"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/gentle"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/internal/graph"
)

// openData reads the headers of a Data.fs up to a transaction, or with 0 up to the last commit. It takes no lock, and
// does not trust the index file, which may be that of a file before a pack.
func openData(ctx context.Context, path string, upTo filestorage.TID) (h history, _ io.Closer, err error) {
	f, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return h, nil, err
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	scanned, err := filestorage.NewFile(gentle.Open(f), path)
	if err != nil {
		return h, nil, err
	}
	index, end, err := indexUpTo(ctx, scanned, upTo)
	if err != nil {
		return h, nil, err
	}
	if h.file, err = filestorage.NewFile(filestorage.OSFile{File: f}, path); err != nil {
		return h, nil, err
	}
	h.view = graph.NewView(h.file, index, end)
	return h, f, nil
}

func indexUpTo(ctx context.Context, f *filestorage.File, upTo filestorage.TID) (*filestorage.Index, int64, error) {
	committed, err := f.LastCommit(ctx)
	if err != nil {
		return nil, 0, err
	}
	index, end := &filestorage.Index{}, committed.End
	check := filestorage.NewChecker(f.Name(), filestorage.MagicSize)
	check.NoHeads = true
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		index.Set(r.OID, r.Pos)
		return nil
	}
	check.OnTransaction = func(pos int64, t filestorage.TxnHeader) error {
		switch {
		case upTo == 0 || t.TID <= upTo:
			return nil
		case t.Status == filestorage.StatusPacked:
			return packedAway(f.Name())
		}
		end = pos
		return streams.ErrEnough
	}
	if err = f.Feed(ctx, check, committed.End); errors.Is(err, streams.ErrEnough) {
		err = nil
	}
	return index, end, err
}

func packedAway(where string) error {
	return fault.New(fault.Gap, "a pack has removed that recovery point from %s", where).
		Remedy("export from a repository with -r, or from the Data.fs.old of that pack with -f")
}
