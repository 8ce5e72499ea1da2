package content

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"zodbrepl/filestorage/pickle"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/browse/graph"
)

// maxFormatted is the size after which Format leaves out the other values, in bytes.
const maxFormatted = 1000

// Format returns a value on one line, much as Python shows it, with "..." for what is left out. With a walk, a
// reference has the class of its object.
func Format(x graph.Value, w *graph.Walk) string {
	f := formatter{in: x, walk: w}
	f.value(x.V)
	return f.String()
}

type formatter struct {
	strings.Builder
	in   graph.Value
	walk *graph.Walk
	open []*pickle.Object
}

func (f *formatter) value(value any) {
	switch v := value.(type) {
	case nil:
		f.WriteString("None")
	case bool:
		f.WriteString(map[bool]string{true: "True", false: "False"}[v])
	case string:
		f.WriteString(strconv.Quote(v))
	case *pickle.Long:
		fmt.Fprintf(f, "%.30q... (%s)", v.Head, units.Bytes(v.Size))
	case pickle.Global:
		fmt.Fprintf(f, "%.200s", v)
	case pickle.Persistent:
		f.reference(v)
	case pickle.Tuple:
		f.list("(", v, ", ", ")")
	case *pickle.Object:
		if slices.Contains(f.open, v) {
			f.WriteString("...")
			return
		}
		f.open = append(f.open, v)
		f.object(v)
		f.open = f.open[:len(f.open)-1]
	default:
		fmt.Fprint(f, v)
	}
}

func (f *formatter) reference(id pickle.Persistent) {
	r, _ := f.in.Part(id).Reference()
	fmt.Fprintf(f, "<oid %#x", uint64(r.OID))
	switch {
	case r.Foreign:
		f.WriteString(" in another database")
	case r.Weak:
		f.WriteString(", weak")
	case f.walk != nil:
		if to, err := f.walk.Load(r.OID); err != nil {
			f.WriteString(", unreadable")
		} else if !to.Exists {
			f.WriteString(", missing")
		} else {
			f.WriteString(" " + to.Class.String())
		}
	}
	f.WriteString(">")
}

// list writes values. within is the separator after the first of each two.
func (f *formatter) list(begin string, values []any, within, end string) {
	f.WriteString(begin)
	for i, v := range values {
		if i%2 == 1 {
			f.WriteString(within)
		} else if i > 0 {
			f.WriteString(", ")
		}
		if f.Len() > maxFormatted {
			f.WriteString("...")
			break
		}
		f.value(v)
	}
	f.WriteString(end)
}

func (f *formatter) object(v *pickle.Object) {
	elements := v.Elements
	if v.Dropped > 0 {
		elements = append(slices.Clip(elements), pickle.Global("..."))
	}
	if text, zone := timeOf(v); text != "" {
		if f.WriteString(text); len(zone) > 0 {
			f.list(" ", zone, ", ", "")
		}
		return
	}
	switch v.Class {
	case "dict":
		f.list("{", v.Items, ": ", "}")
	case "list":
		f.list("[", elements, ", ", "]")
	default:
		parts := slices.Concat(v.Args, elements)
		if v.Items != nil {
			parts = append(parts, &pickle.Object{Class: "dict", Items: v.Items})
		}
		if v.State != nil {
			parts = append(parts, v.State)
		}
		name := string(v.Class[strings.LastIndex(string(v.Class), ".")+1:])
		f.list(fmt.Sprintf("%.200s(", cmp.Or(name, "?")), parts, ", ", ")")
	}
}

// timeOf returns Zope's DateTime in UTC, and Python's date or datetime as it is, with its tzinfo. Else it returns "".
func timeOf(v *pickle.Object) (text string, zone pickle.Tuple) {
	if instant, ok := instantOf(v); ok {
		return instant.UTC().Format(time.DateTime + " MST"), nil
	}
	if len(v.Args) == 0 {
		return "", nil
	}
	b, _ := v.Args[0].(string)
	if v.Class == "datetime.date" && len(b) == 4 || v.Class == "datetime.datetime" && len(b) == 10 {
		if text = fmt.Sprintf("%04d-%02d-%02d", int(b[0])<<8|int(b[1]), b[2]&0x7f, b[3]); len(b) == 10 {
			text += fmt.Sprintf(" %02d:%02d:%02d", b[4], b[5], b[6])
		}
	}
	return text, v.Args[1:]
}

// instantOf returns the time of Zope's DateTime. ok is false for any other value.
func instantOf(v *pickle.Object) (_ time.Time, ok bool) {
	if v.Class != "DateTime.DateTime.DateTime" {
		return time.Time{}, false
	}
	instant, _ := graph.Value{V: v}.Item("_t") // before DateTime 3
	if state, _ := v.State.(pickle.Tuple); len(state) == 3 {
		instant.V = state[0]
	}
	if seconds, ok := instant.V.(float64); ok {
		instant.V = int64(seconds * 1e6)
	}
	micros, ok := instant.V.(int64)
	return time.UnixMicro(micros), ok
}
