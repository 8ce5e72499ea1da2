package objects

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"zodbrepl/filestorage/pickle"
)

// maxValues bounds each of the stack, the marks, the memo and the items of a machine.
const maxValues = 1 << 19

const highestProtocol = 5

var (
	errTooMany = fmt.Errorf("%w: it has more than %d values", ErrNotExamined, maxValues)
	errStack   = errors.New("an opcode does not fit the values before it")
)

// value stands for a Python object, with only what a class or a reference may need of it. The compiler keeps a struct
// of at most four fields in registers.
type value struct {
	kind kind
	detail
	from, to uint32 // its text in the record, or its items in machine.kept; equal: none are known
}

// detail is what only one kind of value has.
type detail struct {
	noKey      bool  // a tuple that cannot be hashed
	moduleSize uint8 // where the line feed is in the text of a global; 0: it must be searched for
}

type kind uint8

const (
	isUnset  kind = iota
	isScalar      // None, a number, a frozenset, or a string in quotes
	isText        // bytes or a string
	isLatin1      // bytes, as Python 3 writes them with protocols 1 and 2
	isGlobal      // its text is the module, a line feed and the name
	isNamed       // a global whose items are the module and the name
	isTuple
	isList
	isLongList // a list whose items are not known
	isDict
	isSet
	isBuilt // the result of a call
)

func (v value) isString() bool     { return v.kind == isText || v.kind == isLatin1 }
func (v value) isCallable() bool   { return v.kind == isGlobal || v.kind == isNamed || v.kind == isBuilt }
func (v value) isUnhashable() bool { return v.noKey || v.kind >= isList && v.kind <= isSet }

// machine runs pickles as Python's unpickler does, and builds no object. It keeps its memory for the next record.
type machine struct {
	pickle.Reader
	data     []byte
	each     func(Reference) // may be nil
	protocol byte            // that the current pickle states; 0: none
	hasStr8  bool            // the record has a str of Python 2 that is not ASCII
	isPlain  bool            // it runs without runUsual, for a comparison

	stack []value
	marks []uint32 // heights of the stack
	memo  []value
	saved int     // values in the memo
	kept  []value // the items of tuples and lists that may be a class or a reference
	named []value // the classes so far: see Parser.Classes
}

func (m *machine) begin(data []byte, each func(Reference)) {
	m.Reader, m.data, m.each, m.hasStr8 = *pickle.NewReader(data), data, each, false
	m.stack, m.marks, m.memo, m.saved, m.kept = m.stack[:0], m.marks[:0], m.memo[:0], 0, m.kept[:0]
	m.named = m.named[:0]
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
	for m.protocol = 0; ; {
		if !m.isPlain {
			m.runUsual()
		}
		at := m.Offset()
		op, arg := m.Next()
		if op == pickle.OpStop && len(m.stack) == 1 && len(m.marks) == 0 {
			return m.pop(), nil
		}
		// ZODB's own unpickler knows no opcode after protocol 3, so only a pickle that announces them may have one.
		if m.require(op < pickle.OpShortBinUnicode || m.protocol >= 4, pickle.ErrOpcode); m.Err() == nil {
			m.do(op, arg)
		}
		switch err := m.Err(); {
		case err == nil:
		case errors.Is(err, ErrNotExamined):
			return value{}, err
		default:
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
	if len(m.stack) <= m.floor() {
		m.Fail(errStack)
		return value{}
	}
	return m.stack[len(m.stack)-1]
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
	return value{kind: k, from: end - uint32(len(arg)), to: end}
}

// sequence returns a tuple or a list. It keeps the items only if they may be a class or a reference.
func (m *machine) sequence(k kind, items []value) value {
	v := value{kind: k}
	v.noKey = k == isTuple && slices.ContainsFunc(items, value.isUnhashable)
	if len(items) == 0 || len(items) > 3 || items[0].kind == isScalar {
		return v
	}
	m.require(len(m.kept) < maxValues, errTooMany)
	m.kept = append(m.kept, items...)
	v.from, v.to = uint32(len(m.kept)-len(items)), uint32(len(m.kept))
	return v
}

// do runs the opcodes of scalars and of the memo.
func (m *machine) do(op byte, arg []byte) {
	switch op {
	case pickle.OpNone, pickle.OpNewTrue, pickle.OpNewFalse, pickle.OpBinInt, pickle.OpBinInt1, pickle.OpBinInt2,
		pickle.OpLong1, pickle.OpLong4, pickle.OpBinFloat, pickle.OpUnicode:
		m.push(value{kind: isScalar})
	case pickle.OpFloat:
		_, err := strconv.ParseFloat(string(arg), 64)
		m.require(err == nil, errNumber)
		m.push(value{kind: isScalar})
	case pickle.OpString:
		m.require(len(arg) >= 2 && (arg[0] == '\'' || arg[0] == '"') && arg[len(arg)-1] == arg[0], errQuotes)
		m.hasStr8 = m.hasStr8 || !isASCII(arg) || hasHighEscape(arg)
		m.push(value{kind: isScalar})
	case pickle.OpInt, pickle.OpLong:
		digits := bytes.TrimPrefix(arg, []byte("-"))
		if op == pickle.OpLong {
			digits = bytes.TrimSuffix(digits, []byte("L"))
		}
		m.require(len(digits) > 0 && len(bytes.Trim(digits, "0123456789")) == 0, errNumber)
		m.push(value{kind: isScalar})
	case pickle.OpBinUnicode, pickle.OpShortBinUnicode, pickle.OpBinUnicode8:
		m.require(isUnicode(arg), errUnicode)
		fallthrough
	case pickle.OpBinBytes, pickle.OpShortBinBytes, pickle.OpBinBytes8, pickle.OpByteArray8:
		m.push(m.argument(isText, arg, 0))
	case pickle.OpBinString, pickle.OpShortBinString:
		m.hasStr8 = m.hasStr8 || !isASCII(arg)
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
		m.protocol = arg[0]
		m.require(m.protocol <= highestProtocol, errProtocol)
	case pickle.OpFrame:
		m.require(pickle.Uint(arg) <= uint64(int64(len(m.data))-m.Offset()), pickle.ErrTruncated)
	default:
		m.collect(op, arg)
	}
}

var (
	errNumber   = errors.New("a number has other characters than digits")
	errQuotes   = errors.New("a string lacks its quotes")
	errKey      = errors.New("a key cannot be hashed")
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
	if grow := int(n) + 1 - len(m.memo); grow == 1 {
		m.memo = append(m.memo, value{})
	} else if grow > 0 {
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
		m.extend(isList, m.take(1))
	case pickle.OpAppends:
		m.extend(isList, m.takeMarked())
	case pickle.OpAddItems:
		m.extend(isSet, m.takeMarked())
	case pickle.OpSetItem:
		m.extend(isDict, m.take(2))
	case pickle.OpSetItems:
		m.extend(isDict, m.takeMarked())
	case pickle.OpDict:
		m.requireKeys(m.takeMarked(), 2)
		fallthrough
	case pickle.OpEmptyDict:
		m.push(value{kind: isDict})
	case pickle.OpEmptySet:
		m.push(value{kind: isSet})
	case pickle.OpFrozenSet:
		m.requireKeys(m.takeMarked(), 1)
		m.push(value{kind: isScalar})
	default:
		m.build(op, arg)
	}
}

// extend adds items to the value on the top of the stack, which is a container of that kind or an instance.
func (m *machine) extend(k kind, items []value) {
	v := m.pop()
	switch {
	case v.kind == isBuilt: // its class decides what it takes for a key
		m.require(k != isDict || len(items)%2 == 0, errStack)
	case k == isList && v == value{kind: isList}:
		v = m.sequence(isList, items)
	case k == isList && (v.kind == isList || v.kind == isLongList):
		v = value{kind: isLongList}
	case v.kind != k:
		m.Fail(errStack)
	case k == isDict:
		m.requireKeys(items, 2)
	default:
		m.requireKeys(items, 1)
	}
	m.push(v)
}

// requireKeys fails unless the items are whole groups of that size, each of which begins with a key.
func (m *machine) requireKeys(items []value, group int) {
	m.require(len(items)%group == 0, errStack)
	for i := 0; i < len(items); i += group {
		m.require(!items[i].isUnhashable(), errKey)
	}
}

// build runs the opcodes of classes, instances and persistent ids.
func (m *machine) build(op byte, arg []byte) {
	result := value{kind: isBuilt}
	switch op {
	case pickle.OpGlobal:
		m.require(isASCII(arg) || utf8.Valid(arg), errUnicode)
		result = m.argument(isGlobal, arg, 1)
		m.noteClass(result)
	case pickle.OpStackGlobal:
		name := m.take(2)
		m.require(name[0].isString() && name[1].isString(), errStack)
		result = m.sequence(isNamed, name)
		m.noteClass(result)
	case pickle.OpExt1, pickle.OpExt2, pickle.OpExt4:
		m.noteClass(result)
	case pickle.OpInst:
		m.noteClass(m.argument(isGlobal, arg, 1))
		m.takeMarked()
	case pickle.OpObj:
		call := m.takeMarked()
		m.require(len(call) > 0 && call[0].isCallable(), errStack)
	case pickle.OpNewObjEx:
		m.pop() // the keywords
		fallthrough
	case pickle.OpReduce, pickle.OpNewObj:
		call := m.take(2)
		// An instance may be of a subclass of tuple.
		m.require(call[0].isCallable() && (call[1].kind == isTuple || call[1].kind == isBuilt), errStack)
		if args := m.items(call[1]); len(args) == 2 && args[0].kind == isText {
			if c := call[0]; c.kind == isGlobal && string(m.text(c)) == "_codecs\nencode" {
				result = value{kind: isLatin1, from: args[0].from, to: args[0].to}
			}
		}
	case pickle.OpBuild:
		result = m.take(2)[0]
		m.require(result.isCallable(), errStack)
	case pickle.OpBinPersID:
		if id := m.pop(); m.Err() == nil {
			m.persistent(id)
		}
	case pickle.OpPersID:
		m.Fail(fmt.Errorf("%w: it has a reference of protocol 0", ErrNotExamined))
	default: // also OpStop with other values than one
		m.Fail(errStack)
	}
	m.push(result)
}

// persistent passes on the reference of a persistent id.
func (m *machine) persistent(id value) {
	r, err := m.reference(id)
	if err != nil {
		m.Fail(err)
	} else if m.each != nil {
		m.each(r)
	}
}
