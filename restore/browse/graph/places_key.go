package graph

import (
	"fmt"
	"strings"

	"zodbrepl/filestorage/pickle"
)

// Limits of the text of a key.
const (
	maxKeyChars    = 100 // of a string or a class
	maxKeyElements = 4   // of a tuple
	maxKeyDepth    = 2
)

// keyText returns a key much as Python prints it, and shortens a long one.
func (c Contents) keyText(key any, depth int) string {
	switch key := key.(type) {
	case nil:
		return "None"
	case string:
		return "'" + shortText(key) + "'"
	case *pickle.Long:
		return "'" + shortText(strings.ToValidUTF8(key.Head, "")) + "'"
	case pickle.Global:
		return shortText(string(key))
	case pickle.Persistent:
		to, _ := c.Whole.Part(key).Reference()
		return fmt.Sprintf("<oid %#x>", uint64(to.OID))
	case *pickle.Object:
		class := string(key.Class)
		return "<" + shortText(class[strings.LastIndexByte(class, '.')+1:]) + ">"
	case pickle.Tuple:
		return c.tupleText(key, depth)
	}
	return fmt.Sprint(key)
}

func (c Contents) tupleText(key pickle.Tuple, depth int) string {
	var texts []string
	for i, element := range key {
		if i == maxKeyElements || depth == maxKeyDepth {
			texts = append(texts, "...")
			break
		}
		texts = append(texts, c.keyText(element, depth+1))
	}
	return "(" + strings.Join(texts, ", ") + ")"
}

// shortText returns a string of the database as UTF-8, or the beginning of a long one.
func shortText(s string) string {
	s = Text(s)
	if len(s) <= maxKeyChars {
		return s
	}
	if short := fmt.Sprintf("%.*s", maxKeyChars, s); short != s {
		return short + "..."
	}
	return s
}
