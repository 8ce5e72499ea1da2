package pickle

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
)

// ErrNotPlain is the error of Decode for opcodes that it does not run, or that do not fit the stack.
var ErrNotPlain = errors.New("not a pickle of plain values")

// Decode returns the value of the first pickle in b: plain values, the given classes, and their instances. A []byte
// in it is a part of b. Decode knows the opcodes that Python writes for these values from protocol 1 on, but no
// integer of more than 8 bytes. A str of Python 2 is a string if it is ASCII, and else a []byte, as ZODB reads it.
//
// It takes no more memory than a small multiple of b, and the value is a tree: a container or an instance cannot be
// fetched from the memo.
func Decode(b []byte, classes ...Class) (any, error) {
	d := decoder{Reader: *NewReader(b)}
	for d.err == nil {
		switch op, arg := d.Next(); op {
		case OpStop:
			v := d.pop()
			return v, d.err
		case OpGlobal:
			d.global(arg, classes)
		default:
			d.do(op, arg)
		}
	}
	return nil, d.err
}

// decoder is a machine with a stack. A failure lets the current opcode finish with nil values.
type decoder struct {
	Reader
	stack []any
	marks []int // heights of the stack
	memo  map[uint32]any
}

// unshared stands in the memo for a value with elements.
type unshared struct{}

func (d *decoder) require(ok bool) {
	if !ok {
		d.Fail(ErrNotPlain)
	}
}

func (d *decoder) push(v any) { d.stack = append(d.stack, v) }

func (d *decoder) pop() any {
	n := len(d.stack) - 1
	if n < 0 || len(d.marks) > 0 && n < d.marks[len(d.marks)-1] {
		d.Fail(ErrNotPlain)
		return nil
	}
	v := d.stack[n]
	d.stack = d.stack[:n]
	return v
}

// popMark returns the values since the last mark.
func (d *decoder) popMark() []any {
	if len(d.marks) == 0 {
		d.Fail(ErrNotPlain)
		return nil
	}
	at := d.marks[len(d.marks)-1]
	d.marks = d.marks[:len(d.marks)-1]
	all := append([]any(nil), d.stack[at:]...)
	d.stack = d.stack[:at]
	return all
}

func (d *decoder) do(op byte, arg []byte) {
	switch op {
	case OpProto, OpFrame:
	case OpMark:
		d.marks = append(d.marks, len(d.stack))
	case OpNone:
		d.push(nil)
	case OpNewTrue, OpNewFalse:
		d.push(op == OpNewTrue)
	case OpBinInt1, OpBinInt2:
		d.push(int64(Uint(arg)))
	case OpBinInt, OpLong1:
		d.require(len(arg) <= 8)
		d.push(Int(arg))
	case OpBinFloat:
		d.push(math.Float64frombits(binary.BigEndian.Uint64(arg)))
	case OpShortBinUnicode, OpBinUnicode:
		d.push(string(arg))
	case OpShortBinBytes, OpBinBytes:
		d.push(arg)
	case OpShortBinString, OpBinString:
		if slices.ContainsFunc(arg, func(c byte) bool { return c >= 0x80 }) {
			d.push(arg)
		} else {
			d.push(string(arg))
		}
	case OpInt, OpLong:
		d.decimal(op, string(arg))
	case OpBinPut, OpLongBinPut:
		d.put(uint32(Uint(arg)))
	case OpMemoize:
		d.put(uint32(len(d.memo)))
	case OpBinGet, OpLongBinGet:
		v, ok := d.memo[uint32(Uint(arg))]
		d.require(ok && v != unshared{})
		d.push(v)
	default:
		d.build(op)
	}
}

// decimal pushes a number in digits: Python 2 writes so an int of more than 32 bits, and with protocol 1 also a long
// and a bool.
func (d *decoder) decimal(op byte, digits string) {
	if op == OpInt && (digits == "00" || digits == "01") {
		d.push(digits == "01")
		return
	}
	n, err := strconv.ParseInt(strings.TrimSuffix(digits, "L"), 10, 64)
	d.require(err == nil)
	d.push(n)
}

// build runs the opcodes of containers and instances.
func (d *decoder) build(op byte) {
	switch op {
	case OpEmptyTuple:
		d.push(Tuple{})
	case OpTuple1, OpTuple2, OpTuple3:
		t := make(Tuple, op-OpTuple1+1)
		for i := range t {
			t[len(t)-1-i] = d.pop()
		}
		d.push(t)
	case OpTuple:
		d.push(Tuple(d.popMark()))
	case OpEmptyList:
		d.push(List(nil))
	case OpAppend:
		d.extend([]any{d.pop()})
	case OpAppends:
		d.extend(d.popMark())
	case OpEmptyDict:
		d.push(Dict(nil))
	case OpSetItem:
		v := d.pop()
		d.set([]any{d.pop(), v})
	case OpSetItems:
		d.set(d.popMark())
	case OpNewObj:
		d.pop() // the arguments
		class, ok := d.pop().(Class)
		if d.require(ok); ok {
			d.push(class.New())
		}
	case OpBuild:
		state := d.pop()
		instance, ok := d.pop().(Instance)
		if ok {
			instance, ok = instance.WithState(state)
		}
		d.require(ok)
		d.push(instance)
	default:
		d.Fail(ErrNotPlain)
	}
}

func (d *decoder) global(name []byte, classes []Class) {
	for _, c := range classes {
		if c.Global() == string(name) {
			d.push(c)
			return
		}
	}
	d.Fail(ErrNotPlain)
}

// put puts the value on the top into the memo.
func (d *decoder) put(n uint32) {
	v := d.pop()
	d.push(v)
	if d.memo == nil {
		d.memo = make(map[uint32]any)
	}
	switch v.(type) {
	case Tuple, List, Dict, Instance:
		d.memo[n] = unshared{}
	default:
		d.memo[n] = v
	}
}

func (d *decoder) extend(by []any) {
	l, ok := d.pop().(List)
	d.require(ok)
	d.push(append(l, by...))
}

// set adds items to a dict: keys and values in turn.
func (d *decoder) set(by []any) {
	m, ok := d.pop().(Dict)
	d.require(ok && len(by)%2 == 0)
	for i := 0; i < len(by) && d.err == nil; i += 2 {
		switch by[i].(type) {
		case string, int64:
			m = append(m, Item{by[i], by[i+1]})
		default:
			d.Fail(ErrNotPlain)
		}
	}
	d.push(m)
}
