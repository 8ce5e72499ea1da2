package graph

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/klauspost/compress/zlib"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Record is an object in a view. It is valid until the next call of any view of the file.
type Record struct {
	filestorage.Record // its position is 0 if the object was never created
	// Exists is false also for an object that was deleted, or whose creation was undone.
	Exists     bool
	Class      objects.Class
	References []Reference // in the order of the pickles
	Size       int64       // of the data that WriteTo writes

	pickles []byte
	parser  *objects.Parser           // that has parsed them
	whole   func() (io.Reader, error) // the data of which pickles is shortened; nil: it is not
	dropped []pickle.Long
}

// Reference leads from a record to another object.
type Reference struct {
	OID filestorage.OID
	// Weak and Foreign references, to another database, do not keep an object alive.
	Weak, Foreign bool
}

// IsStrong reports whether ZODB's referencesf follows the reference.
func (r Reference) IsStrong() bool { return !r.Weak && !r.Foreign }

// Load reads an object.
func (v View) Load(oid filestorage.OID) (Record, error) {
	return v.load(oid, current)
}

// LastState is Load, but returns a deleted object as it was before.
func (v View) LastState(oid filestorage.OID) (Record, error) {
	r, err := v.Load(oid)
	for err == nil && !r.Exists && r.Prev != 0 {
		r, err = v.load(oid, int64(r.Prev))
	}
	return r, err
}

// Earlier reads the revision before a record. Its position is 0 if there is none.
func (v View) Earlier(r filestorage.Record) (Record, error) {
	return v.load(r.OID, int64(r.Prev))
}

func (v View) load(oid filestorage.OID, pos int64) (r Record, err error) {
	var data []byte
	if r.Record, data, err = v.header(oid, pos); err != nil || r.Pos == 0 {
		return r, err
	}
	holder, exists, err := v.file.Resolve(r.Record)
	if err == nil && exists && holder.Pos != r.Pos {
		holder, data, err = v.header(oid, holder.Pos)
	}
	if r.Exists = exists; err != nil || !exists {
		return r, err
	}
	if err = objects.ErrNotExamined; holder.DataLen <= objects.MaxRecord {
		err = v.parse(&r, data)
	}
	if errors.Is(err, objects.ErrNotExamined) {
		err = v.parseLarge(&r, holder)
	}
	if err != nil {
		return r, unreadable(r, err)
	}
	return r, nil
}

func (s *store) parse(r *Record, data []byte) (err error) {
	r.References = r.References[:0]
	r.Class, err = s.parser.Parse(data, func(to objects.Reference) {
		r.References = append(r.References, Reference{to.OID, to.Weak, to.Database != nil})
	})
	r.parser = &s.parser
	r.pickles = nil
	if err == nil { // else the parser may still have those of another record
		r.pickles = s.parser.Pickles()
	}
	r.Size = int64(len(r.pickles))
	return err
}

var errEncrypted = fmt.Errorf("%w: a storage wrapper has transformed it, for example encrypted it",
	objects.ErrNotExamined)

// parseLarge parses a record without its long strings, which need not fit into memory.
func (s *store) parseLarge(r *Record, holder filestorage.Record) error {
	r.whole = func() (io.Reader, error) {
		in, mark, err := peek(s.file.Data(holder))
		if err == nil && mark == ".z" {
			compressed := io.NewSectionReader(s.file.Data(holder), 2, int64(holder.DataLen)-2)
			if in, err = zlib.NewReader(compressed); err == nil {
				in, mark, err = peek(in)
			}
		}
		if err == nil && mark[0] == '.' {
			err = errEncrypted
		}
		return in, err
	}
	in, err := r.whole()
	if err != nil {
		return err
	}
	limit := max(s.MaxExpanded, int64(holder.DataLen))
	if s.MaxExpanded > 0 {
		in = io.LimitReader(in, limit+1)
	}
	all := &streams.Sink{W: io.Discard}
	short, dropped, err := pickle.Shorten(io.TeeReader(in, all), 2, objects.MaxRecord)
	if errors.Is(err, pickle.ErrTooLong) {
		return fmt.Errorf("%w: without its long strings it is still larger than %d MiB", objects.ErrNotExamined,
			objects.MaxRecord>>20)
	}
	if err == nil {
		_, err = io.Copy(all, in)
	}
	if s.MaxExpanded > 0 && all.N > limit {
		return fmt.Errorf("%w: it expands to more than %d MiB", objects.ErrNotExamined, limit>>20)
	}
	if err == nil {
		err = s.parse(r, short)
	}
	r.Size, r.dropped = all.N, dropped
	return err
}

// peek returns a stream and its first two bytes.
func peek(in io.Reader) (io.Reader, string, error) {
	var mark [2]byte
	_, err := io.ReadFull(in, mark[:])
	return io.MultiReader(bytes.NewReader(mark[:]), in), string(mark[:]), err
}

func unreadable(r Record, err error) error {
	e := fault.New(nil, "cannot read the object with oid %s, written by transaction %s", r.OID, r.TID).Because(err)
	if errors.Is(err, objects.ErrNotExamined) {
		return e.Remedy("recover a copy of the database, and read the object there with Zope")
	}
	if errors.As(err, new(*fs.PathError)) {
		return e
	}
	e.Kind = fault.Corrupt
	return e.Remedy("if the record was damaged after its backup, read that with -r, and repair Data.fs\n"+
		"otherwise choose an earlier recovery point with --at before:%s", r.TID)
}

// IsRead reports whether the object exists, and its record could be read.
func (r Record) IsRead() bool { return r.pickles != nil }

// Classes yields those of a record that could be read, as objects.Parser.Classes does.
func (r Record) Classes(yield func(objects.Class) bool) { r.parser.Classes(yield) }

// Open returns the data as ZODB loads it.
func (r Record) Open() (io.Reader, error) {
	if r.whole == nil {
		return bytes.NewReader(r.pickles), nil
	}
	return r.whole()
}

// WriteTo writes the data as ZODB loads it.
func (r Record) WriteTo(w io.Writer) (int64, error) {
	if r.whole == nil {
		n, err := w.Write(r.pickles)
		return int64(n), err
	}
	in, err := r.whole()
	if err != nil {
		return 0, err
	}
	return io.CopyN(w, in, r.Size)
}
