package crossref

import (
	"context"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
)

// Snapshot is a Data.fs at the commit that was its last when it was opened. Later commits and packs do not change it.
type Snapshot struct {
	io.Closer
	file *filestorage.File
	end  int64
	// index has the position of each object's current record, or 0 if the object was deleted.
	index *filestorage.Index
}

// Open reads only the end of a file. Call Index next.
func Open(ctx context.Context, path string) (*Snapshot, error) {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return nil, err
	}

	last, err := f.LastCommit(ctx)
	if err != nil {
		closer.Close()
		return nil, err
	}
	return &Snapshot{Closer: closer, file: f, end: last.End}, nil
}

// Index reads the headers of all records. It takes 12 to 16 bytes of memory for each object.
func (s *Snapshot) Index(ctx context.Context) error {
	s.index = &filestorage.Index{}
	check := filestorage.NewChecker(s.file.Name(), filestorage.MagicSize)
	check.NoHeads = true
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		_, exists, err := s.file.Resolve(r)
		if !exists {
			r.Pos = 0
		}
		s.index.Set(r.OID, r.Pos)
		return err
	}
	return s.file.Feed(ctx, check, s.end)
}

// Has reports whether an object exists.
func (s *Snapshot) Has(oid filestorage.OID) bool {
	pos, _ := s.index.Get(oid)
	return pos != 0
}

// Foreign visits each strong reference into another database, with its referrer. It returns the number of objects
// whose references are not known.
func (s *Snapshot) Foreign(ctx context.Context, visit func(filestorage.OID, objects.Reference)) (int64, error) {
	report, err := objects.StateOf(s.file, s.end, s.index).Check(ctx, objects.Options{Foreign: visit})
	return report.Unexamined + report.Unreadable, err
}
