package zeo

import (
	"encoding/binary"
	"fmt"
	"math"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// A message has the plain values of package pickle. Ids are encoded as the 8 bytes that they are in Python.
type (
	tuple = pickle.Tuple
	list  = pickle.List
	dict  = pickle.Dict
	item  = pickle.Item
)

// pickled is the opcodes of a value.
type pickled string

// prefix is ZopeUndo's Prefix, which Zope's undo form puts into a filter: the elements of a folder's path.
type prefix struct{ path list }

func (prefix) WithState(state any) (pickle.Instance, bool) {
	attributes, _ := state.(dict)
	path, ok := attributes.Get("path").(list)
	return prefix{path}, ok
}

// prefixClass is the only class that a request may name.
type prefixClass struct{}

func (prefixClass) Global() string       { return "ZopeUndo.Prefix\nPrefix" }
func (prefixClass) New() pickle.Instance { return prefix{} }

// batch is how many elements one opcode adds to a list or dict, as Python writes them.
const batch = 1000

// appendMessage appends a frame with a message: 4 bytes of length, big-endian, then the pickled tuple (id, flag, name,
// value) in protocol 3 and without a memo, as ZEO writes it (ZEO: asyncio/marshal.py).
func appendMessage(b []byte, id, flag any, name string, value any) []byte {
	at := len(b)
	b = append(b, 0, 0, 0, 0, pickle.OpProto, 3, pickle.OpMark)
	b = appendValue(b, id)
	b = appendValue(b, flag)
	b = appendValue(b, name)
	b = appendValue(b, value)
	b = append(b, pickle.OpTuple, pickle.OpStop)
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}

// appendValue appends the opcodes of a value. It panics for a type that is none of the values above.
func appendValue(b []byte, value any) []byte {
	switch v := value.(type) {
	case nil:
		return append(b, pickle.OpNone)
	case bool:
		if v {
			return append(b, pickle.OpNewTrue)
		}
		return append(b, pickle.OpNewFalse)
	case int:
		return pickle.AppendInt(b, int64(v))
	case int64:
		return pickle.AppendInt(b, v)
	case float64:
		return binary.BigEndian.AppendUint64(append(b, pickle.OpBinFloat), math.Float64bits(v))
	case string:
		b = binary.LittleEndian.AppendUint32(append(b, pickle.OpBinUnicode), uint32(len(v)))
		return append(b, v...)
	case []byte:
		return append(pickle.AppendBytesHeader(b, len(v)), v...)
	case filestorage.TID:
		return binary.BigEndian.AppendUint64(append(b, pickle.OpShortBinBytes, 8), uint64(v))
	case filestorage.OID:
		return binary.BigEndian.AppendUint64(append(b, pickle.OpShortBinBytes, 8), uint64(v))
	case pickled:
		return append(b, v...)
	case *stream:
		b = append(b, v.head...)
		v.at = len(b)
		return b
	case tuple:
		if len(v) > 3 {
			b = append(b, pickle.OpMark)
		}
		for _, e := range v {
			b = appendValue(b, e)
		}
		bySize := [...]byte{pickle.OpEmptyTuple, pickle.OpTuple1, pickle.OpTuple2, pickle.OpTuple3, pickle.OpTuple}
		return append(b, bySize[min(len(v), 4)])
	case list:
		return appendItems(append(b, pickle.OpEmptyList), v, pickle.OpAppend, pickle.OpAppends, appendValue)
	case []filestorage.OID:
		return appendItems(append(b, pickle.OpEmptyList), v, pickle.OpAppend, pickle.OpAppends,
			func(b []byte, oid filestorage.OID) []byte { return appendValue(b, oid) })
	case dict:
		return appendItems(append(b, pickle.OpEmptyDict), v, pickle.OpSetItem, pickle.OpSetItems,
			func(b []byte, i item) []byte { return appendValue(appendValue(b, i.Key), i.Value) })
	}
	panic(fmt.Sprintf("no value of a message: %T", value))
}

// appendItems appends what adds all elements to the list or dict on the stack.
func appendItems[T any](b []byte, all []T, one, several byte, add func([]byte, T) []byte) []byte {
	if len(all) == 1 {
		return append(add(b, all[0]), one)
	}
	for len(all) > 0 {
		b = append(b, pickle.OpMark)
		for _, e := range all[:min(batch, len(all))] {
			b = add(b, e)
		}
		b, all = append(b, several), all[min(batch, len(all)):]
	}
	return b
}
