package content

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/zodb/pickle"
)

// Limits of a value that is written as JSON. Shared values may make it far larger than its record.
const (
	maxJSON      = objects.MaxRecord
	maxJSONDepth = 200
)

// writeJSON writes a value of dicts, lists and scalars, also of persistent ones.
func writeJSON(w *graph.Walk, to io.Writer, x graph.Value) error {
	e := &encoder{walk: w}
	if e.value(x, 0); e.err != nil {
		return e.err
	}
	_, err := to.Write(append(e.b, '\n'))
	return err
}

type encoder struct {
	walk *graph.Walk
	b    []byte
	err  error
}

func (e *encoder) value(x graph.Value, depth int) {
	size, isString := x.Size()
	if int64(len(e.b))+size > maxJSON || depth > maxJSONDepth {
		e.err = cmp.Or(e.err, fmt.Errorf("the blocks are larger than %d MiB, or nested more than %d times",
			maxJSON>>20, maxJSONDepth))
	}
	if e.err != nil {
		return
	}
	if isString {
		var text strings.Builder
		e.err = e.walk.WriteString(&text, x)
		x.V = graph.Text(text.String())
	}
	switch v := x.V.(type) {
	case nil, bool, int64, float64, string:
		b, err := json.Marshal(v)
		e.b, e.err = append(e.b, b...), cmp.Or(e.err, err)
		return
	case pickle.Tuple:
		e.sequence(x, v, "[,,]", depth)
		return
	case *pickle.Object:
		hasOtherKey := false
		for pair := range slices.Chunk(v.Items, 2) {
			_, isString := x.Part(pair[0]).Size()
			hasOtherKey = hasOtherKey || !isString
		}
		if v.Class == "list" && v.Dropped == 0 {
			e.sequence(x, v.Elements, "[,,]", depth)
			return
		} else if (v.Class == "dict" || v.Items != nil) && !hasOtherKey {
			e.sequence(x, v.Items, "{:,}", depth)
			return
		}
	case pickle.Persistent:
		var state graph.Value
		state, e.err = e.walk.Follow(x)
		if data, ok := state.Item("data"); ok {
			e.value(data, depth+1)
			return
		}
	}
	e.err = cmp.Or(e.err, fmt.Errorf("the blocks have a value that JSON does not have: %.100s", Format(x, nil)))
}

// sequence writes values. marks has the first byte, those after an odd and an even number of values, and the last.
func (e *encoder) sequence(in graph.Value, values []any, marks string, depth int) {
	e.b = append(e.b, marks[0])
	for i := 0; i < len(values) && e.err == nil; i++ {
		if i > 0 {
			e.b = append(e.b, marks[2-i%2])
		}
		e.value(in.Part(values[i]), depth+1)
	}
	e.b = append(e.b, marks[3])
}
