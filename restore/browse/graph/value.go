package graph

import (
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Walk returns a walk that has read nothing yet.
func (v View) Walk(ctx context.Context) *Walk { return &Walk{View: v, ctx: ctx} }

// Aside returns a walk whose reads do not count for LastRecord.
func (w *Walk) Aside() *Walk { return w.Walk(w.ctx) }

// Header returns the record of an object, and does not parse it.
func (w *Walk) Header(oid filestorage.OID) (filestorage.Record, error) {
	r, _, err := w.header(oid, current)
	if err == nil && r.Pos == 0 {
		err = missing(oid)
	}
	if err == nil {
		w.count(r)
	}
	return r, err
}

// count makes a record count for LastRecord.
func (w *Walk) count(r filestorage.Record) {
	if r.Pos > w.newest.Pos {
		w.newest = r
	}
}

// LastRecord returns the newest record that the walk has read.
func (w *Walk) LastRecord() filestorage.Record { return w.newest }

// ErrMissing is matched by the error about an object that the view does not have. It is of kind Corrupt.
var ErrMissing = fmt.Errorf("a missing object: %w", fault.Corrupt)

func missing(oid filestorage.OID) error {
	return fault.New(ErrMissing, "the object with oid %s is missing", oid).
		Remedy("choose an earlier recovery point with --at")
}

// Object returns the state of an object that must exist.
func (w *Walk) Object(oid filestorage.OID) (Value, error) {
	n, err := w.node(oid)
	switch {
	case err != nil:
		return Value{}, err
	case !n.exists:
		return Value{}, missing(oid)
	}
	return n.whole(), nil
}

// Strong returns the object of the same database that the value keeps alive, if it is such a reference.
func (x Value) Strong() (_ filestorage.OID, ok bool) {
	r, ok := x.Reference()
	return r.OID, ok && r.IsStrong()
}

// Record returns the record that has the value.
func (x Value) Record() filestorage.Record { return x.in.Record }

// RecordSize returns the size of its data.
func (x Value) RecordSize() int64 { return x.in.size }

// Class returns the class of that record, "" for no value.
func (x Value) Class() string {
	if x.in == nil {
		return ""
	}
	return x.in.class
}

// Part returns a value within this one.
func (x Value) Part(v any) Value { return Value{x.in, v} }

// Text returns the first of some items that is a text, or the beginning of a long one.
func (x Value) Text(keys ...string) string {
	for _, key := range keys {
		item, _ := x.Item(key)
		if long, ok := item.V.(*pickle.Long); ok {
			return strings.ToValidUTF8(long.Head, "") + "..."
		}
		if s, _ := item.V.(string); s != "" {
			return Text(s)
		}
	}
	return ""
}

// Text returns a string of the database as UTF-8. Any other is taken for a Latin-1 str of Python 2.
func Text(s string) string {
	if !utf8.ValidString(s) {
		s, _ = charmap.ISO8859_1.NewDecoder().String(s) // every byte has a character
	}
	return s
}

// Size returns the bytes of a string. ok is false for any other value.
func (x Value) Size() (_ int64, ok bool) {
	if long, ok := x.V.(*pickle.Long); ok {
		return long.Size, true
	}
	s, ok := x.V.(string)
	return int64(len(s)), ok
}

// WriteString writes a value that has a Size.
func (w *Walk) WriteString(to io.Writer, x Value) error {
	long, ok := x.V.(*pickle.Long)
	if !ok {
		_, err := io.WriteString(to, x.V.(string))
		return err
	}
	r, err := w.load(x.in.OID, x.in.Pos)
	if err != nil {
		return err
	}
	in, err := r.Open()
	if err == nil {
		_, err = io.CopyN(io.Discard, in, long.Offset)
	}
	if err == nil {
		_, err = io.CopyN(to, &streams.Meter{Ctx: w.ctx, R: in}, long.Size)
	}
	return err
}

// uidAttributes have the UID of an item of Dexterity, and of Archetypes.
var uidAttributes = []string{"_plone.uuid", "_at_uid"}

// maxNesting is the depth to which Digest looks into a value.
const maxNesting = 200

var digestSeed = maphash.MakeSeed()

// A Digester compares the values of a record with those of other revisions. It visits a shared value once.
type Digester struct {
	// Refer returns the digest of the object to which a reference leads.
	Refer func(Reference) uint64
	known map[any]uint64
}

// Digest returns a number that is the same for equal values. What it cannot see makes each revision differ.
func (d *Digester) Digest(x Value) uint64 { return d.digest(x, 0) }

func mix(a, b uint64) uint64 { return maphash.Comparable(digestSeed, [2]uint64{a, b}) }

func (d *Digester) digest(x Value, depth int) (sum uint64) {
	var key any
	var ordered, items []any
	switch v := x.V.(type) {
	case pickle.Persistent:
		r, _ := x.Reference()
		return mix(uint64(r.OID), d.Refer(r))
	case *pickle.Long:
		return v.Sum
	case float64:
		return math.Float64bits(v)
	case pickle.Tuple:
		if len(v) == 0 {
			return 1
		}
		key, ordered = &v[0], v
	case *pickle.Object:
		key, ordered, items = v, []any{v.Class, v.Args, v.State, pickle.Tuple(v.Elements)}, v.Items
		if v.Dropped > 0 {
			sum = uint64(x.in.TID)
		}
	default:
		return maphash.Comparable(digestSeed, v)
	}
	if known, ok := d.known[key]; ok {
		return known
	} else if depth == maxNesting {
		return uint64(x.in.TID)
	} else if d.known == nil {
		d.known = map[any]uint64{}
	}
	d.known[key] = 0
	for _, v := range ordered {
		sum = mix(sum, d.digest(x.Part(v), depth+1))
	}
	for pair := range slices.Chunk(items, 2) { // in any order
		sum += mix(d.digest(x.Part(pair[0]), depth+1), d.digest(x.Part(pair[1]), depth+1))
	}
	d.known[key] = sum
	return sum
}
