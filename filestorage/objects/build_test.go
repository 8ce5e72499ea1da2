package objects

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/klauspost/compress/zlib"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// Pickles are written as strings, with the opcodes of Python's pickletools.

const (
	item    = "cshop\nItem\n"
	folder  = "cshop\nFolder\n"
	blob    = "\x80\x03cZODB.blob\nBlob\n.\x80\x03N."
	garbage = "\x80\x03" + item + ".\x80\x03\xff"
)

func le32(n int) string { return string(binary.LittleEndian.AppendUint32(nil, uint32(n))) }
func le64(n int) string { return string(binary.LittleEndian.AppendUint64(nil, uint64(n))) }

// text is a str of Python 3, str2 one of Python 2, and text4 one in protocol 4.
func text(s string) string  { return "X" + le32(len(s)) + s }
func str2(s string) string  { return "U" + le32(len(s))[:1] + s }
func text4(s string) string { return "\x8c" + le32(len(s))[:1] + s }

func raw(oid filestorage.OID) string { return string(binary.BigEndian.AppendUint64(nil, uint64(oid))) }
func id(oid filestorage.OID) string  { return "C\x08" + raw(oid) }

// latin1 is bytes as Python 3 writes them with protocols 1 and 2, as a call with a text.
func latin1(s string) string { return "c_codecs\nencode\n" + tuple(text(s), text("latin1")) + "R" }

func tuple(items ...string) string { return "(" + strings.Join(items, "") + "t" }
func list(items ...string) string  { return "](" + strings.Join(items, "") + "e" }
func framed(ops string) string     { return "\x95" + le64(len(ops)) + ops }

func strong(oid filestorage.OID) string  { return tuple(id(oid), item) + "Q" }
func weak(oid filestorage.OID) string    { return list(text("w"), tuple(id(oid))) + "Q" }
func foreign(oid filestorage.OID) string { return list(text("n"), tuple(text("other"), id(oid))) + "Q" }

// record returns the two pickles of a class and a state, in protocol 3.
func record(class, state string) string { return "\x80\x03" + class + ".\x80\x03" + state + "." }

// state returns a record of an Item, and state5 the same in protocol 5.
func state(ops string) string  { return record(item, ops) }
func state5(ops string) string { return "\x80\x05" + item + ".\x80\x05" + ops + "." }

// holding returns a record of a Folder with those values.
func holding(values ...string) string { return record(folder, list(values...)) }

// sized returns a record of that many bytes, with a reference at its very end.
func sized(size int, to filestorage.OID) string {
	padded := func(n int) string { return holding("B"+le32(n)+strings.Repeat("x", n), strong(to)) }
	return padded(size - len(padded(0)))
}

func compressed(data string) string {
	b := bytes.NewBufferString(".z")
	w, _ := zlib.NewWriterLevel(b, zlib.BestSpeed) // the level is valid, and a buffer does not fail
	w.Write([]byte(data))
	w.Close()
	return b.String()
}

// database builds a Data.fs.
type database struct {
	b   []byte
	pos map[filestorage.OID]int64 // of the last record of each object
	tid filestorage.TID           // of the last transaction
}

// change is a record: data, or else a back pointer, which is 0 for an object that does not exist from then on.
type change struct {
	oid  filestorage.OID
	data string
	back int64
}

func put(oid filestorage.OID, data string) change { return change{oid: oid, data: data} }

func newDatabase(changes ...change) *database {
	d := &database{b: []byte("FS30"), pos: map[filestorage.OID]int64{}, tid: 0x03d0000000000000}
	return d.commit(changes...)
}

func (d *database) commit(changes ...change) *database {
	return d.transaction(filestorage.StatusCommitted, changes...)
}

func (d *database) transaction(status byte, changes ...change) *database {
	d.tid++
	begin := len(d.b)
	h := filestorage.TxnHeader{TID: d.tid, Status: status}
	d.b = h.Append(d.b)
	for _, c := range changes {
		header := filestorage.DataHeader{OID: c.oid, TID: d.tid, Prev: uint64(d.pos[c.oid]), TxnPos: uint64(begin),
			DataLen: uint64(len(c.data)), Back: uint64(c.back)}
		d.pos[c.oid] = d.end()
		d.b = append(header.Append(d.b), c.data...)
	}
	h.Length = uint64(len(d.b) - begin)
	copy(d.b[begin:], h.Append(nil))
	d.b = binary.BigEndian.AppendUint64(d.b, h.Length)
	return d
}

// undo overwrites an object, and then returns to its record with a back pointer.
func (d *database) undo(oid filestorage.OID, undone string) *database {
	back := d.pos[oid]
	return d.commit(put(oid, undone)).commit(change{oid: oid, back: back})
}

func (d *database) end() int64           { return int64(len(d.b)) }
func (d *database) Size() (int64, error) { return d.end(), nil }
func (d *database) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(d.b).ReadAt(p, off)
}

func (d *database) file(t *testing.T) *filestorage.File {
	t.Helper()
	f, err := filestorage.NewFile(d, "Data.fs")
	require.NoError(t, err)
	return f
}

func (d *database) check(t *testing.T, o Options) Report {
	t.Helper()
	report, err := Check(t.Context(), d.file(t), d.end(), o)
	require.NoError(t, err)
	if o.Progress == nil && o.Foreign == nil && o.HasBlob == nil { // the way of check-fs gives the same
		_, index, err := d.file(t).CheckCurrent(t.Context(), nil)
		require.NoError(t, err)
		again, err := StateOf(d.file(t), d.end(), index).Check(t.Context(), o)
		require.NoError(t, err)
		require.Equal(t, report, again)
	}
	return report
}
