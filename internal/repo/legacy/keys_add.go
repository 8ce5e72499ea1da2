package legacy

import (
	"bytes"
	"iter"
	"strings"
)

// AddResultKeys returns a document with its ResultKeys. encoded is the output of encoding/json, without indentation
// and without a newline.
//
// The added keys of an object precede its last key. So each of today's lines stays as it is when the document is
// indented, comma included: shell scripts read them with sed.
func AddResultKeys(document string, encoded []byte) []byte {
	keys := ResultKeys()[document]
	if keys == nil {
		return encoded
	}
	w := keyWriter{out: make([]byte, 0, 2*len(encoded))}
	if encoded[0] == '{' {
		w.root = jsonMembers(encoded)
	}
	w.value(encoded, keys, false)
	return w.out
}

// jsonMember is a key of an object, without its quotes, and its encoded value.
type jsonMember struct{ key, value []byte }

// keyWriter copies a document, and adds keys.
type keyWriter struct {
	out  []byte
	root []jsonMember
}

// value writes an object with the keys, or a list of such objects. With only, today's keys are left out.
func (w *keyWriter) value(today []byte, keys []ResultKey, only bool) {
	switch {
	case keys != nil && today[0] == '[':
		w.out = append(w.out, '[')
		for element := range jsonParts(today) {
			w.separate()
			w.value(element, keys, only)
		}
		w.out = append(w.out, ']')
	case keys != nil && today[0] == '{':
		w.object(today, keys, only)
	default:
		w.out = append(w.out, today...)
	}
}

func (w *keyWriter) object(encoded []byte, keys []ResultKey, only bool) {
	today := jsonMembers(encoded)
	w.out = append(w.out, '{')
	for i, m := range today {
		if i == len(today)-1 {
			w.add(encoded, today, keys)
		}
		if only {
			continue
		}
		var inside []ResultKey
		for _, k := range keys {
			if k.From == "" && k.Name == string(m.key) {
				inside = k.Inside
			}
		}
		w.key(m.key)
		w.value(m.value, inside, false)
	}
	w.out = append(w.out, '}')
}

func (w *keyWriter) add(encoded []byte, today []jsonMember, keys []ResultKey) {
	for _, k := range keys {
		if k.From == "" {
			continue
		}
		value := encoded
		if k.From != "." {
			value = w.find(today, k.From)
		}
		if value != nil && k.convert != nil {
			value = k.convert(value)
		}
		if value == nil {
			value = []byte(k.absent)
		}
		if len(value) > 0 {
			w.key([]byte(k.Name))
			w.value(value, k.Inside, true)
		}
	}
}

// find returns the value at a path, nil if there is none.
func (w *keyWriter) find(object []jsonMember, path string) []byte {
	if fromRoot, ok := strings.CutPrefix(path, "/"); ok {
		object, path = w.root, fromRoot
	}
	name, rest, deeper := strings.Cut(path, ".")
	for _, m := range object {
		switch {
		case string(m.key) != name:
		case !deeper:
			return m.value
		case m.value[0] == '{':
			return w.find(jsonMembers(m.value), rest)
		}
	}
	return nil
}

func (w *keyWriter) key(name []byte) {
	w.separate()
	w.out = append(append(append(w.out, '"'), name...), '"', ':')
}

func (w *keyWriter) separate() {
	if last := w.out[len(w.out)-1]; last != '{' && last != '[' {
		w.out = append(w.out, ',')
	}
}

// jsonMembers splits an object of a result. Its keys are those of a struct, and have no escapes.
func jsonMembers(object []byte) []jsonMember {
	members := make([]jsonMember, 0, 12)
	for part := range jsonParts(object) {
		key, value, _ := bytes.Cut(part[1:], []byte(`":`))
		members = append(members, jsonMember{key, value})
	}
	return members
}

// jsonParts splits a valid object or list at its own commas. inspect prints a line for each transaction, and a
// json.Decoder would take several times as long as their encoding.
func jsonParts(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start, depth, inString := 1, 0, false
		for i := 1; i < len(b); i++ {
			switch c := b[i]; {
			case inString && c == '\\':
				i++
			case c == '"':
				inString = !inString
			case inString:
			case depth == 0 && (c == ',' || i == len(b)-1):
				if i == start || !yield(b[start:i]) {
					return
				}
				start = i + 1
			case c == '{' || c == '[':
				depth++
			case c == '}' || c == ']':
				depth--
			}
		}
	}
}
