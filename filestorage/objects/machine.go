package objects

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"

	"zodbrepl/internal/pickle"
)

// maxValues bounds each of the stack, the marks, the memo and the items of a machine.
const maxValues = 1 << 19

var (
	errTooMany = fmt.Errorf("%w: it has more than %d values", ErrNotExamined, maxValues)
	errStack   = errors.New("an opcode does not fit the values before it")
)

// value stands for a Python object, with only what a class or a reference may need of it.
type value struct {
	kind     kind
	from, to uint32 // its text in the record, or its items in machine.kept; equal: none are known
}

type kind uint8

const (
	isUnset  kind = iota
	isScalar      // None, a number, or a string in quotes
	isText        // bytes or a string
	isLatin1      // bytes, as Python 3 writes them with protocols 1 and 2
	isGlobal      // its text is the module, a line feed and the name
	isNamed       // a global whose items are the module and the name
	isTuple
	isList
	isCollection // a dict, a set, or a list whose items are not known
	isBuilt      // the result of a call
)

func (v value) isString() bool   { return v.kind == isText || v.kind == isLatin1 }
func (v value) isCallable() bool { return v.kind == isGlobal || v.kind == isNamed || v.kind == isBuilt }
func (v value) isMutable() bool  { return v.kind >= isList }

// machine runs pickles as Python's unpickler does, and builds no object. It keeps its memory for the next record.
type machine struct {
	pickle.Reader
	data       []byte
	persistent func(id value) error

	stack []value
	marks []uint32 // heights of the stack
	memo  []value
	saved int     // values in the memo
	kept  []value // the items of tuples and lists that may be a class or a reference
}

func (m *machine) begin(data []byte, persistent func(id value) error) {
	m.Reader, m.data, m.persistent = *pickle.NewReader(data), data, persistent
	m.stack, m.marks, m.memo, m.saved, m.kept = m.stack[:0], m.marks[:0], m.memo[:0], 0, m.kept[:0]
}

func (m *machine) text(v value) []byte { return m.data[v.from:v.to:v.to] }

func (m *machine) items(v value) []value {
	if v.kind != isTuple && v.kind != isList && v.kind != isNamed {
		return nil
	}
	return m.kept[v.from:v.to]
}

// load runs the next pickle and returns its value.
func (m *machine) load() (value, error) {
	for {
		at := m.Offset()
		op, arg := m.Next()
		if op == pickle.OpStop && len(m.stack) == 1 && len(m.marks) == 0 {
			return m.pop(), nil
		}
		if m.Err() == nil {
			m.do(op, arg)
		}
		if err := m.Err(); errors.Is(err, ErrNotExamined) {
			return value{}, err
		} else if err != nil {
			return value{}, fmt.Errorf("at byte %d of its pickles: %w", at, err)
		}
	}
}

func (m *machine) require(ok bool, err error) {
	if !ok {
		m.Fail(err)
	}
}

func (m *machine) push(v value) {
	m.require(len(m.stack) < maxValues, errTooMany)
	m.stack = append(m.stack, v)
}

// floor returns the height of the stack below which no opcode may reach.
func (m *machine) floor() int {
	if n := len(m.marks); n > 0 {
		return int(m.marks[n-1])
	}
	return 0
}

// take removes n values from the stack. They are valid until the next push.
func (m *machine) take(n int) []value {
	at := len(m.stack) - n
	if at < m.floor() {
		m.Fail(errStack)
		return make([]value, n)
	}
	taken := m.stack[at:]
	m.stack = m.stack[:at]
	return taken
}

func (m *machine) pop() value { return m.take(1)[0] }

func (m *machine) top() value {
	v := m.pop()
	m.push(v)
	return v
}

// takeMarked removes the last mark, and the values after it.
func (m *machine) takeMarked() []value {
	if m.require(len(m.marks) > 0, errStack); m.Err() != nil {
		return nil
	}
	taken := m.take(len(m.stack) - m.floor())
	m.marks = m.marks[:len(m.marks)-1]
	return taken
}

// argument returns the value whose text is the argument that was just read, before a line feed if there is one.
func (m *machine) argument(k kind, arg []byte, feeds int64) value {
	end := uint32(m.Offset() - feeds)
	return value{k, end - uint32(len(arg)), end}
}

// sequence returns a tuple or a list. It keeps the items only if they may be a class or a reference.
func (m *machine) sequence(k kind, items []value) value {
	if len(items) == 0 || len(items) > 3 || items[0].kind == isScalar {
		return value{kind: k}
	}
	m.require(len(m.kept) < maxValues, errTooMany)
	m.kept = append(m.kept, items...)
	return value{k, uint32(len(m.kept) - len(items)), uint32(len(m.kept))}
}

// do runs the opcodes of scalars and of the memo.
func (m *machine) do(op byte, arg []byte) {
	switch op {
	case pickle.OpNone, pickle.OpNewTrue, pickle.OpNewFalse, pickle.OpBinInt, pickle.OpBinInt1, pickle.OpBinInt2,
		pickle.OpLong1, pickle.OpLong4, pickle.OpBinFloat, pickle.OpFloat, pickle.OpString, pickle.OpUnicode:
		m.push(value{kind: isScalar})
	case pickle.OpInt, pickle.OpLong:
		m.require(len(arg) > 0 && len(bytes.Trim(arg, "-0123456789L")) == 0, errNumber)
		m.push(value{kind: isScalar})
	case pickle.OpBinUnicode, pickle.OpShortBinUnicode, pickle.OpBinUnicode8:
		m.require(isUnicode(arg), errUnicode)
		fallthrough
	case pickle.OpBinString, pickle.OpShortBinString, pickle.OpBinBytes, pickle.OpShortBinBytes, pickle.OpBinBytes8,
		pickle.OpByteArray8:
		m.push(m.argument(isText, arg, 0))
	case pickle.OpBinPut, pickle.OpLongBinPut:
		m.put(pickle.Uint(arg))
	case pickle.OpMemoize:
		m.put(uint64(m.saved))
	case pickle.OpBinGet, pickle.OpLongBinGet:
		m.get(pickle.Uint(arg))
	case pickle.OpPut, pickle.OpGet:
		n, err := strconv.ParseUint(string(arg), 10, 32)
		if m.require(err == nil, errNumber); op == pickle.OpPut {
			m.put(n)
		} else {
			m.get(n)
		}
	case pickle.OpProto:
		m.require(arg[0] <= 5, errProtocol)
	case pickle.OpFrame:
		m.require(pickle.Uint(arg) <= uint64(int64(len(m.data))-m.Offset()), pickle.ErrTruncated)
	default:
		m.collect(op, arg)
	}
}

var (
	errNumber   = errors.New("a number has other characters than digits")
	errUnicode  = errors.New("a string is not UTF-8")
	errProtocol = errors.New("unknown pickle protocol")
	errMemo     = errors.New("an opcode fetches a value that was not saved")
)

// isUnicode reports whether Python's unpickler decodes a string: it is UTF-8, and may have surrogates.
func isUnicode(b []byte) bool {
	if utf8.Valid(b) {
		return true
	}
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		if r == utf8.RuneError && n == 1 {
			if n = 3; len(b) < 3 || b[0] != 0xed || b[1]&0xe0 != 0xa0 || b[2]&0xc0 != 0x80 {
				return false
			}
		}
		b = b[n:]
	}
	return true
}

func (m *machine) put(n uint64) {
	if m.require(n < maxValues, errTooMany); m.Err() != nil {
		return
	}
	if grow := int(n) + 1 - len(m.memo); grow > 0 {
		m.memo = append(m.memo, make([]value, grow)...)
	}
	if m.memo[n].kind == isUnset {
		m.saved++
	}
	m.memo[n] = m.top()
}

func (m *machine) get(n uint64) {
	if m.require(n < uint64(len(m.memo)) && m.memo[n].kind != isUnset, errMemo); m.Err() == nil {
		m.push(m.memo[n])
	}
}

// collect runs the opcodes of the stack and of containers.
func (m *machine) collect(op byte, arg []byte) {
	switch op {
	case pickle.OpMark:
		m.require(len(m.marks) < maxValues, errTooMany)
		m.marks = append(m.marks, uint32(len(m.stack)))
	case pickle.OpPop:
		if len(m.stack) > m.floor() {
			m.pop()
			break
		}
		fallthrough
	case pickle.OpPopMark:
		m.takeMarked()
	case pickle.OpDup:
		m.push(m.top())
	case pickle.OpReadOnlyBuffer:
		m.top()
	case pickle.OpEmptyTuple:
		m.push(value{kind: isTuple})
	case pickle.OpTuple1, pickle.OpTuple2, pickle.OpTuple3:
		m.push(m.sequence(isTuple, m.take(int(op-pickle.OpTuple1)+1)))
	case pickle.OpTuple:
		m.push(m.sequence(isTuple, m.takeMarked()))
	case pickle.OpEmptyList:
		m.push(value{kind: isList})
	case pickle.OpList:
		m.push(m.sequence(isList, m.takeMarked()))
	case pickle.OpAppend:
		m.extend(m.take(1), 1)
	case pickle.OpAppends, pickle.OpAddItems:
		m.extend(m.takeMarked(), 1)
	case pickle.OpSetItem:
		m.extend(m.take(2), 2)
	case pickle.OpSetItems:
		m.extend(m.takeMarked(), 2)
	case pickle.OpDict, pickle.OpFrozenSet:
		m.takeMarked()
		fallthrough
	case pickle.OpEmptyDict, pickle.OpEmptySet:
		m.push(value{kind: isCollection})
	default:
		m.build(op, arg)
	}
}

// extend adds items, in groups of that size, to the value on the top of the stack.
func (m *machine) extend(items []value, group int) {
	v := m.pop()
	m.require(v.isMutable() && len(items)%group == 0, errStack)
	switch {
	case v == value{kind: isList}:
		v = m.sequence(isList, items)
	case v.kind == isList:
		v = value{kind: isCollection}
	}
	m.push(v)
}

// build runs the opcodes of classes, instances and persistent ids.
func (m *machine) build(op byte, arg []byte) {
	result := value{kind: isBuilt}
	switch op {
	case pickle.OpGlobal:
		m.require(utf8.Valid(arg), errUnicode)
		result = m.argument(isGlobal, arg, 1)
	case pickle.OpStackGlobal:
		name := m.take(2)
		m.require(name[0].isString() && name[1].isString(), errStack)
		result = m.sequence(isNamed, name)
	case pickle.OpExt1, pickle.OpExt2, pickle.OpExt4:
	case pickle.OpInst, pickle.OpObj:
		m.takeMarked()
	case pickle.OpNewObjEx:
		m.pop() // the keywords
		fallthrough
	case pickle.OpReduce, pickle.OpNewObj:
		call := m.take(2)
		m.require(call[0].isCallable() && call[1].kind == isTuple, errStack)
		if args := m.items(call[1]); len(args) == 2 && args[0].kind == isText {
			if c := call[0]; c.kind == isGlobal && string(m.text(c)) == "_codecs\nencode" {
				result = value{isLatin1, args[0].from, args[0].to}
			}
		}
	case pickle.OpBuild:
		result = m.take(2)[0]
		m.require(result.isCallable(), errStack)
	case pickle.OpBinPersID:
		if id := m.pop(); m.Err() == nil {
			if err := m.persistent(id); err != nil {
				m.Fail(err)
			}
		}
	case pickle.OpPersID:
		m.Fail(fmt.Errorf("%w: it has a reference of protocol 0", ErrNotExamined))
	default: // also OpStop with other values than one
		m.Fail(errStack)
	}
	m.push(result)
}
