package objects

import (
	"bytes"
	"encoding/binary"
	"math"

	"zodbrepl/filestorage/pickle"
)

// scalarSizes has the bytes that each opcode of a scalar takes with its argument, and 0 for any other opcode.
var scalarSizes = [256]uint8{pickle.OpNone: 1, pickle.OpNewTrue: 1, pickle.OpNewFalse: 1, pickle.OpBinInt1: 2,
	pickle.OpBinInt2: 3, pickle.OpBinInt: 5, pickle.OpBinFloat: 9}

// longestHeader is the most bytes that runUsual reads of an opcode before it knows its size.
const longestHeader = 9

// runUsual runs the opcodes of scalars, strings, classes, marks and the memo, which are most of a real site's, in one
// loop. It stops before any other opcode, and before one that may fail. So it decides nothing: do has the rules, and
// gives the same result without it.
func (m *machine) runUsual() {
	data, stack, memo, marks := m.data, m.stack, m.memo, m.marks
	start, floor := int(m.Offset()), m.floor()
	at := start

loop:
	for at+longestHeader <= len(data) && len(stack) < maxValues {
		b := data[at : at+longestHeader]
		switch op := b[0]; op {
		case pickle.OpBinPut, pickle.OpLongBinPut:
			n, size := number(b, op == pickle.OpLongBinPut)
			if n != len(memo) || n >= maxValues || len(stack) <= floor {
				break loop
			}
			memo = append(memo, stack[len(stack)-1])
			at += size
		case pickle.OpBinGet, pickle.OpLongBinGet:
			n, size := number(b, op == pickle.OpLongBinGet)
			if n >= len(memo) || memo[n].kind == isUnset {
				break loop
			}
			stack = append(stack, memo[n])
			at += size
		case pickle.OpShortBinBytes, pickle.OpBinUnicode:
			n, size := number(b, op == pickle.OpBinUnicode)
			from, to := at+size, at+size+n
			if to > len(data) || op == pickle.OpBinUnicode && !isASCII(data[from:to]) {
				break loop
			}
			stack = append(stack, value{kind: isText, from: uint32(from), to: uint32(to)})
			at = to
		case pickle.OpMark:
			if len(marks) >= maxValues {
				break loop
			}
			floor = len(stack)
			marks = append(marks, uint32(floor))
			at++
		case pickle.OpProto:
			if b[1] > highestProtocol {
				break loop
			}
			m.protocol = b[1]
			at += 2
		case pickle.OpGlobal:
			class, ok := plainGlobal(data, at+1)
			if !ok || len(m.named) >= maxValues {
				break loop
			}
			stack = append(stack, class)
			m.named = append(m.named, class)
			at = int(class.to) + 1
		case pickle.OpEmptyDict:
			stack = append(stack, value{kind: isDict})
			at++
		default:
			if scalarSizes[op] == 0 {
				break loop
			}
			stack = append(stack, value{kind: isScalar})
			at += int(scalarSizes[op])
		}
	}

	if at > start {
		m.saved += len(memo) - len(m.memo)
		m.stack, m.memo, m.marks = stack, memo, marks
		m.Take(uint64(at - start))
	}
}

// plainGlobal returns the value of the argument of OpGlobal that begins at a position. ok is false unless that is
// whole, short and ASCII.
func plainGlobal(data []byte, from int) (_ value, ok bool) {
	rest := data[from:min(from+math.MaxUint8, len(data))]
	module := bytes.IndexByte(rest, '\n')
	name := bytes.IndexByte(rest[module+1:], '\n')
	size := module + 1 + name
	if name < 0 || !isASCII(rest[:size]) {
		return value{}, false
	}
	class := value{kind: isGlobal, from: uint32(from), to: uint32(from + size)}
	class.moduleSize = uint8(module)
	return class, true
}

// number returns the number of one or four bytes after an opcode, but at most MaxRecord, and the size of both.
func number(b []byte, isLong bool) (n, size int) {
	if isLong {
		return int(min(binary.LittleEndian.Uint32(b[1:]), MaxRecord)), 5
	}
	return int(b[1]), 2
}
