package objects

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zlib"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/sweep"
)

// The data of a record is two pickles with one memo (ZODB: serialize.py). The first has the class, the second the
// state. A reference to another object is a persistent id:
//
//	class      C  |  (C, arguments)  |  ((module, name), arguments)
//	strong     oid  |  (oid, C)  |  (oid, (module, name))
//	weak       [oid]  |  ['w', (oid,)]  |  ['w', (oid, database)]
//	foreign    ['m', (database, oid, C)]  |  ['n', (database, oid)]
//
// A storage wrapper marks the data that it has transformed with a dot and a letter.

// MaxRecord is the size of the largest record that is examined, in bytes, also after decompression.
const MaxRecord = 16 << 20

// ErrNotExamined is matched by the error about a record that may be whole: it is encrypted, or past a limit.
var ErrNotExamined = errors.New("not examined")

var errTooLarge = fmt.Errorf("%w: it is larger than %d MiB", ErrNotExamined, MaxRecord>>20)

// Class is the name of a Python class. It is empty if it is not known, and valid until the next Parse.
type Class struct{ Module, Name []byte }

func (c Class) String() string {
	if len(c.Name) == 0 {
		return ""
	}
	if len(c.Module)+len(c.Name) <= 200 { // the usual case, without the cost of Sprintf
		return strings.ToValidUTF8(string(c.Module)+"."+string(c.Name), "\uFFFD")
	}
	return strings.ToValidUTF8(fmt.Sprintf("%.200s.%.200s", c.Module, c.Name), "\uFFFD")
}

// IsBlob reports whether the objects of the class have their content in a file.
func (c Class) IsBlob() bool { return string(c.Module) == "ZODB.blob" && string(c.Name) == "Blob" }

// Reference leads from a record to another object. It is valid until the next Parse.
type Reference struct {
	OID      filestorage.OID
	Class    Class  // as the reference states it
	Weak     bool   // a pack may remove the object
	Database []byte // the name of the database of the object; nil: the same one
}

// Parser reads records. The zero value is ready, and is for one goroutine.
type Parser struct {
	machine
	inflater io.ReadCloser
	inflated bytes.Buffer
	isSmall  bool // it is one of several, and leaves records over smallRecord to another
}

// smallRecord keeps the memory of a Parser near 2 MiB.
const smallRecord = sweep.MaxData

func (p *Parser) limit() int {
	if p.isSmall {
		return smallRecord
	}
	return MaxRecord
}

// Parse walks the opcodes of a record's data, calls each with its references, and returns its class. each may be nil.
// The error matches ErrNotExamined, or says why ZODB cannot load the record. The class may be known all the same.
func (p *Parser) Parse(data []byte, each func(Reference)) (class Class, err error) {
	if data, err = p.plain(data); err != nil {
		return class, err
	}
	p.begin(data, each)
	first, err := p.load()
	if err != nil {
		return class, err
	}
	if first.kind != isGlobal && first.kind != isNamed && first.kind != isTuple && first.kind != isBuilt {
		return class, errors.New("the first pickle is not a class")
	}
	if class = p.statedClass(first); class.Name == nil && len(p.items(first)) > 0 {
		class = p.statedClass(p.items(first)[0])
	}
	_, err = p.load()
	return class, err
}

// Pickles returns the data of the last successful Parse as ZODB loads it: decompressed. It is valid until the next
// Parse.
func (p *Parser) Pickles() []byte { return p.data }

// plain returns the pickles of a record.
func (p *Parser) plain(data []byte) (_ []byte, err error) {
	switch {
	case len(data) > p.limit():
		return nil, errTooLarge
	case !isTransformed(data):
		return data, nil
	case data[1] != 'z':
		return nil, errTransformed(data)
	}
	if in := bytes.NewReader(data[2:]); p.inflater == nil {
		p.inflater, err = zlib.NewReader(in)
	} else {
		err = p.inflater.(zlib.Resetter).Reset(in, nil)
	}
	if p.inflated.Reset(); err == nil {
		err = p.inflate()
	}
	if err != nil && err != errTooLarge {
		return nil, fmt.Errorf("the record cannot be decompressed: %w", err)
	}
	if data = p.inflated.Bytes(); err == nil && isTransformed(data) { // wrappers may be stacked
		return nil, errTransformed(data)
	}
	return data, err
}

func isTransformed(data []byte) bool {
	return len(data) >= 2 && data[0] == '.' && data[1] >= 'a' && data[1] <= 'z'
}

func errTransformed(data []byte) error {
	return fmt.Errorf("%w: a storage wrapper has transformed it (%s)", ErrNotExamined, data[:2])
}

// inflate reads the inflater to its end. A buffer that is let grow by itself would reach twice the limit.
func (p *Parser) inflate() error {
	usual := int64(min(1<<20, p.limit()))
	n, err := p.inflated.ReadFrom(io.LimitReader(p.inflater, usual))
	if err != nil || n < usual {
		return err
	}
	if p.isSmall {
		return errTooLarge
	}
	p.inflated.Grow(MaxRecord + 2*bytes.MinRead - int(usual))
	if n, err = p.inflated.ReadFrom(io.LimitReader(p.inflater, MaxRecord+1-usual)); n > MaxRecord-usual {
		return errTooLarge
	}
	return err
}

func (m *machine) class(v value) Class {
	if v.moduleSize > 0 {
		text := m.text(v)
		return Class{text[:v.moduleSize], text[v.moduleSize+1:]}
	}

	items := m.items(v)
	switch {
	case v.kind == isGlobal:
		module, name, _ := bytes.Cut(m.text(v), []byte("\n"))
		return Class{module, name}
	case len(items) == 2 && items[0].isString() && items[1].isString():
		return Class{m.text(items[0]), m.text(items[1])}
	}
	return Class{}
}

var errReference = errors.New("a persistent id is not a reference of ZODB")

// reference interprets a persistent id.
func (m *machine) reference(id value) (r Reference, err error) {
	items := m.items(id)
	switch {
	case id.kind == isTuple && len(items) == 2:
		id, r.Class = items[0], m.statedClass(items[1])
	case id.kind == isList && len(items) == 1:
		id, r.Weak = items[0], true
	case id.kind == isList && len(items) == 2 && items[0].isString():
		switch form, args := string(m.text(items[0])), m.items(items[1]); {
		case form == "w" && len(args) == 1:
			id, r.Weak = args[0], true
		case form == "w" && len(args) == 2 && args[1].isString():
			id, r.Weak, r.Database = args[0], true, m.text(args[1])
		case form == "n" && len(args) == 2 && args[0].isString():
			id, r.Database = args[1], m.text(args[0])
		case form == "m" && len(args) == 3 && args[0].isString():
			id, r.Database, r.Class = args[1], m.text(args[0]), m.statedClass(args[2])
		}
	}
	r.OID, err = m.oid(id)
	return r, err
}

func (m *machine) oid(v value) (filestorage.OID, error) {
	if v.kind == isBuilt {
		return 0, fmt.Errorf("%w: only Python can compute one of its references", ErrNotExamined)
	}
	if !v.isString() {
		return 0, errReference
	}
	b := m.text(v)
	if v.kind == isLatin1 {
		b = make([]byte, 0, 8)
		for _, c := range string(m.text(v)) {
			if c > 0xff {
				return 0, errReference
			}
			b = append(b, byte(c))
		}
	}
	if len(b) != 8 {
		return 0, errReference
	}
	return filestorage.OID(binary.BigEndian.Uint64(b)), nil
}

// Classes yields the classes and functions that the record of the last successful Parse names: by an opcode, or as
// (module, name) where ZODB expects a class. It may yield one several times, and yields an empty Class for one that is
// named by a code of copyreg's extension registry.
func (p *Parser) Classes(yield func(Class) bool) {
	for _, v := range p.named {
		if !yield(p.class(v)) {
			return
		}
	}
}

func (m *machine) noteClass(v value) {
	m.require(len(m.named) < maxValues, errTooMany)
	m.named = append(m.named, v)
}

// statedClass returns the class of a record or a reference. If that is two strings, no opcode has noted it.
func (m *machine) statedClass(v value) Class {
	class := m.class(v)
	if v.kind == isTuple && class.Name != nil {
		m.noteClass(v)
	}
	return class
}
