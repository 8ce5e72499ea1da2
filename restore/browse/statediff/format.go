package statediff

import (
	"cmp"
	"strconv"
	"strings"
)

// MaxValue is the size to which a shown value is shortened, in bytes.
const MaxValue = 2000

// format returns a value on one line, much as Python shows it. isCut reports that it has ended at the limit.
func format(v *Value, limit int) (_ string, isCut bool) {
	f := formatter{limit: limit}
	f.value(v)
	return f.String(), f.isCut
}

type formatter struct {
	strings.Builder
	limit int
	isCut bool
	// isLiteral keeps the nodes of Slate as they are stored. Markup within markup would double each backslash.
	isLiteral bool
}

func (f *formatter) value(v *Value) {
	switch {
	case !f.isLiteral && isSlate(v):
		markup, _ := slateMarkup(v)
		f.quote(markup)
	case v.Shape == String:
		f.quote(v.Text)
	case v.Shape == List || v.Shape == Mapping:
		f.entries(v)
	default:
		f.WriteString(cmp.Or(v.Text, "(unreadable)"))
	}
}

func (f *formatter) quote(text string) {
	room := max(f.limit-f.Len(), 0)
	if len(text) <= room {
		f.WriteString(strconv.Quote(text))
		return
	}
	f.WriteString(strconv.Quote(strings.ToValidUTF8(text[:room], "")) + "...")
	f.isCut = true
}

func (f *formatter) entries(v *Value) {
	begin, end := brackets(v)
	f.WriteString(begin)

	isSlateBlock := !f.isLiteral && isSlate(v.Get("value"))
	separator := ""
	for _, e := range arrange(v).Entries {
		if e.ID == plainCopy && isSlateBlock {
			continue
		}

		f.WriteString(separator)
		separator = ", "
		if f.Len() > f.limit {
			f.WriteString("...")
			f.isCut = true
			break
		}
		if v.Shape == Mapping && e.Key != "" {
			f.WriteString(e.quotedKey() + ": ")
		}
		f.value(e.Value)
	}
	if v.Class == "tuple" && len(v.Entries) == 1 {
		f.WriteString(",")
	}
	f.WriteString(end)
}

func (e Entry) quotedKey() string {
	if e.ID == "" || strings.HasPrefix(e.ID, NoString) {
		return e.Key
	}
	return strconv.Quote(e.Key)
}

func brackets(v *Value) (begin, end string) {
	switch {
	case v.Class == "tuple":
		return "(", ")"
	case v.Class == "list", v.Class == "dict" && v.Shape == List: // the second are arranged blocks
		return "[", "]"
	case v.Class == "dict":
		return "{", "}"
	}
	return v.Class[strings.LastIndex(v.Class, ".")+1:] + "(", ")"
}
