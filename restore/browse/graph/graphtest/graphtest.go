// Package graphtest makes records for tests, also such as ZODB never writes.
package graphtest

import (
	"encoding/binary"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

// The values that encode knows besides int, string, nil and an OID, which is a reference.
type (
	Tuple []any
	Dict  []any  // keys and values in turn
	Raw   string // opcodes
)

func encode(v any) (b []byte) {
	all := func(items []any) (b []byte) {
		for _, item := range items {
			b = append(b, encode(item)...)
		}
		return b
	}
	switch v := v.(type) {
	case nil:
		return []byte("N")
	case int:
		return binary.LittleEndian.AppendUint32([]byte("J"), uint32(v))
	case string:
		return append(binary.LittleEndian.AppendUint32([]byte("X"), uint32(len(v))), v...)
	case filestorage.OID:
		return append(binary.BigEndian.AppendUint64([]byte("C\x08"), uint64(v)), 'Q')
	case Tuple:
		return fmt.Appendf(nil, "(%st", all(v))
	case Dict:
		return fmt.Appendf(nil, "}(%su", all(v))
	}
	return []byte(v.(Raw))
}

// Object returns the record of an object whose class has a line feed after its module.
func Object(id filestorage.OID, class string, state any) fixtures.Record {
	return fixtures.Record{OID: id, Data: fmt.Appendf(nil, "\x80\x03c%s\n.\x80\x03%s.", class, encode(state))}
}

// Mapping returns the record of a PersistentMapping.
func Mapping(id filestorage.OID, items ...any) fixtures.Record {
	return Object(id, "persistent.mapping\nPersistentMapping", Dict{"data", Dict(items)})
}

// Item returns the record of an object of an unknown class.
func Item(id filestorage.OID, attributes ...any) fixtures.Record {
	return Object(id, "site\nItem", Dict(attributes))
}

// SmallTree returns the record of a BTree of one bucket.
func SmallTree(id filestorage.OID, items ...any) fixtures.Record {
	return Object(id, "BTrees.OOBTree\nOOBTree", Tuple{Tuple{Tuple{Tuple(items)}}})
}
