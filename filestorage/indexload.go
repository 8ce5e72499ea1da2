package filestorage

import (
	"context"
	"errors"
	"fmt"
	"os"

	"zodbrepl/internal/sys/durable"
)

// ErrStaleIndex is matched by errors about an index of another Data.fs: the file was replaced, packed or cut since the
// index was saved. File.ExtendIndex makes the index again from Data.fs.
var ErrStaleIndex = errors.New("the index does not match this Data.fs")

const (
	saneRecords = 1000 // the least number of records that LoadIndex checks before the index's position
	saneSamples = 64   // objects from all over the index that LoadIndex checks
)

// LoadIndex reads the index file at path and returns the index and the position at which it was saved. The index may
// be older than f: continue with ExtendIndex from that position.
//
// It fails with fs.ErrNotExist when there is no index, with ErrBadIndex when the file is damaged or in another form,
// and with ErrStaleIndex when the index is of another file. After any of these, build the index with ExtendIndex from
// MagicSize.
//
// The index is of f when a committed transaction ends at its position; when it has every record of the last
// transactions before, or a later record of the same object; and when samples from all over it are records of their
// objects. FileStorage itself checks five records (ZODB: FileStorage._sane). As FileStorage does, LoadIndex refuses an
// empty index.
func (f *File) LoadIndex(path string) (*Index, int64, error) {
	file, err := durable.Open(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, 0, err
	}
	defer file.Close()
	x, pos, err := ReadIndex(file, path)
	if err != nil {
		return nil, 0, err
	}
	err = f.fits(x, pos)
	// The index leads to a wrong place: Data.fs is not to blame.
	if misfit, ok := errors.AsType[*CorruptError](err); ok {
		err = fmt.Errorf("%w: at offset %d: %s", ErrStaleIndex, misfit.Pos, misfit.Cause)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("checking the index %s against %s: %w", path, f.name, err)
	}
	return x, pos, nil
}

// IndexAt returns the index at the commit boundary end of a file that is named by its path. It continues the index
// file beside it, or reads all of f if that is missing, unusable or later than end. Its errors are those of
// ExtendIndex.
func (f *File) IndexAt(ctx context.Context, end int64) (*Index, error) {
	x, from, err := f.LoadIndex(f.name + ".index")
	if err != nil || from > end {
		x, from = &Index{}, MagicSize
	}
	if err := f.ExtendIndex(ctx, x, from, end); err != nil {
		return nil, err
	}
	return x, nil
}

// fits fails with ErrStaleIndex, or with a *CorruptError, when it finds that x, saved at pos, is not an index of f.
func (f *File) fits(x *Index, pos int64) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	if pos > size {
		return fmt.Errorf("%w: it was saved at position %d, the file has %d bytes", ErrStaleIndex, pos, size)
	}
	checked := 0
	for t, err := range f.Backwards(pos) {
		if err != nil {
			return err
		}
		if checked >= saneRecords {
			break
		}
		if t.Status == StatusUndone { // FileStorage does not index its records
			continue
		}
		for rec, err := range t.Records() {
			if err != nil {
				return err
			}
			at, ok := x.Get(rec.OID)
			if !ok || at < rec.Pos {
				return fmt.Errorf("%w: the record of oid %s at %d is not in the index", ErrStaleIndex, rec.OID,
					rec.Pos)
			}
			if at > rec.Pos { // a later record, or a second record in one transaction
				if err := f.sample(rec.OID, at); err != nil {
					return err
				}
			}
			checked++
		}
	}
	if checked == 0 {
		return fmt.Errorf("%w: there is no record to check the index against", ErrStaleIndex)
	}
	step, i := max(1, x.Len()/saneSamples), 0
	for oid, at := range x.All() {
		if i++; i%step != 0 {
			continue
		}
		if err := f.sample(oid, at); err != nil {
			return err
		}
	}
	return nil
}

// sample fails unless a record of oid begins at the position at.
func (f *File) sample(oid OID, at int64) error {
	rec, err := f.RecordAt(at)
	if err == nil && rec.OID != oid {
		err = fmt.Errorf("%w: the index has oid %s at %d, where the file has oid %s", ErrStaleIndex, oid, at, rec.OID)
	}
	return err
}

func isCorrupt(err error) bool { return errors.As(err, new(*CorruptError)) }

// ExtendIndex turns x, an index of f at the commit boundary from, into one at the commit boundary to. As in
// FileStorage (ZODB: read_index in FileStorage.py), a deleted object stays in the index.
//
// It fails with a *CorruptError, with a *ShrunkError when f ends before to, and with the error of ctx. Then x is of no
// use.
func (f *File) ExtendIndex(ctx context.Context, x *Index, from, to int64) error {
	c := NewChecker(f.name, from)
	c.NoHeads = true
	c.OnRecord = func(r Record, _ []byte) error {
		x.Set(r.OID, r.Pos)
		return nil
	}
	return f.Feed(ctx, c, to)
}
