package content

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"zodbrepl/filestorage/objects"
	"zodbrepl/filestorage/pickle"
	"zodbrepl/restore/browse/graph"
)

// Limits of a value that is written as JSON. Shared values may make it far larger than its record.
const (
	maxJSON      = objects.MaxRecord
	maxJSONDepth = 200
	maxJSONGaps  = 1000 // values that cannot be written; the rest is not tried
)

var errTooLarge = fmt.Errorf("the blocks are larger than %d MiB, or nested more than %d times", maxJSON>>20,
	maxJSONDepth)

// ErrNotJSON is the error about an intact value in the blocks of a page, such as an instance of a class.
var ErrNotJSON = errors.New("the blocks have a value that JSON does not have")

// writeJSON writes a value completely, or not at all.
func writeJSON(w *graph.Walk, to io.Writer, x graph.Value) error {
	e := &encoder{walk: w}
	e.value(x, 0)
	if e.err != nil {
		return e.err
	}
	_, err := to.Write(append(e.b, '\n'))
	return err
}

// encoder encodes a value of dicts, lists and scalars, also of persistent ones. b is valid JSON also with an error,
// which is about a value that it leaves out.
type encoder struct {
	walk *graph.Walk
	// isForText: only the strings count. A set becomes a list, a key a string, and a time null.
	isForText bool
	b         []byte
	err       error
	gaps      int
}

func (e *encoder) leaveOut(why error) {
	e.err = worse(e.err, why)
	e.gaps++
}

// worse returns the first error, unless that is only ErrNotJSON and the second is more.
func worse(first, second error) error {
	if errors.Is(first, ErrNotJSON) && !errors.Is(second, ErrNotJSON) {
		return cmp.Or(second, first)
	}
	return cmp.Or(first, second)
}

// hasRoom reports whether a further element or entry is written.
func (e *encoder) hasRoom() bool {
	if len(e.b) > maxJSON {
		e.leaveOut(errTooLarge)
		return false
	}
	return e.gaps < maxJSONGaps
}

// value writes null for a value that it cannot write.
func (e *encoder) value(x graph.Value, depth int) {
	err := e.encode(x, depth)
	if err != nil {
		e.leaveOut(err)
		e.b = append(e.b, "null"...)
	}
}

// encode writes nothing if it fails.
func (e *encoder) encode(x graph.Value, depth int) error {
	if depth > maxJSONDepth {
		return errTooLarge
	}

	switch v := x.V.(type) {
	case nil, bool, int64, float64:
		if e.scalar(v) == nil { // JSON has no NaN
			return nil
		}
	case string, *pickle.Long:
		return e.text(x)
	case pickle.Tuple:
		e.list(x, v, depth)
		return nil
	case *pickle.Object:
		time, _ := timeOf(v)
		if e.isForText && time != "" {
			return e.scalar(nil)
		}
		isSet := strings.HasSuffix("."+string(v.Class), ".set")
		if v.Class == "list" || e.isForText && isSet {
			e.list(x, slices.Concat(v.Args, v.Elements), depth)
			if v.Dropped > 0 {
				e.leaveOut(fmt.Errorf("a list in the blocks has %d more elements than can be read", v.Dropped))
			}
			return nil
		}
		if v.Class == "dict" || v.Items != nil {
			e.dict(x.Part(&pickle.Object{Items: v.Items}), depth)
			return nil
		}
	case pickle.Persistent:
		return e.persistent(x, depth)
	}
	return notJSON(x)
}

func notJSON(x graph.Value) error {
	return fmt.Errorf("%w: %.100s", ErrNotJSON, Format(x, nil))
}

func (e *encoder) scalar(v any) error {
	b, err := json.Marshal(v)
	e.b = append(e.b, b...)
	return err
}

func (e *encoder) text(x graph.Value) error {
	size, isString := x.Size()
	if !isString {
		return notJSON(x)
	}
	if int64(len(e.b))+size > maxJSON {
		return errTooLarge
	}

	text, err := wholeText(e.walk, x)
	if err != nil {
		return err
	}
	return e.scalar(text)
}

func (e *encoder) key(x graph.Value) error {
	_, isString := x.Size()
	switch {
	case isString:
		return e.text(x)
	case e.isForText:
		return e.scalar(Format(x, nil))
	}
	return fmt.Errorf("%w: the key %.100s", ErrNotJSON, Format(x, nil))
}

// wholeText returns a value that has a Size as UTF-8, however long it is.
func wholeText(w *graph.Walk, x graph.Value) (string, error) {
	var text strings.Builder
	err := w.WriteString(&text, x)
	return graph.Text(text.String()), err
}

// persistent writes a persistent mapping, a persistent list or a BTree.
func (e *encoder) persistent(reference graph.Value, depth int) error {
	oid, ok := reference.Strong()
	if !ok {
		return notJSON(reference)
	}
	state, err := e.walk.Object(oid)
	if err != nil {
		return err
	}

	if state.IsBTree() {
		e.dict(state, depth)
		return nil
	}
	for _, name := range []string{"data", "_container"} {
		held, ok := state.Item(name)
		if ok {
			return e.encode(held, depth+1)
		}
	}
	return notJSON(reference)
}

func (e *encoder) list(in graph.Value, elements []any, depth int) {
	e.b = append(e.b, '[')
	for i := 0; i < len(elements) && e.hasRoom(); i++ {
		if i > 0 {
			e.b = append(e.b, ',')
		}
		e.value(in.Part(elements[i]), depth+1)
	}
	e.b = append(e.b, ']')
}

func (e *encoder) dict(x graph.Value, depth int) {
	e.b = append(e.b, '{')
	begin := len(e.b)
	err := e.walk.Entries(x, nil, func(key any, v graph.Value) bool {
		if !e.hasRoom() {
			return false
		}
		end := len(e.b)
		if end > begin {
			e.b = append(e.b, ',')
		}

		err := e.key(v.Part(key))
		if err != nil {
			e.leaveOut(err)
			e.b = e.b[:end]
			return true
		}
		e.b = append(e.b, ':')
		e.value(v, depth+1)
		return true
	})
	if err != nil {
		e.leaveOut(err)
	}
	e.b = append(e.b, '}')
}
