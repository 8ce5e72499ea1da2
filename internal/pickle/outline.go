package pickle

import "strconv"

// An outline has the values nil, int64, string (for text and for bytes), Tuple and these.
type (
	// Persistent stands for a persistent id: it is the number of persistent ids before it.
	Persistent int
	// Object is a dict, an instance, or any other value that is not None.
	Object struct {
		Items []any // keys and values in turn
		State any   // of an instance
	}
)

// Outline returns the shape of each of the first n pickles in b, which share one memo: enough to follow keys and
// attributes through objects of any classes. An outline may have cycles. Its memory is a small multiple of b.
//
// Outline does not validate: it accepts some pickles that Python refuses.
func Outline(b []byte, n int) (all []any, err error) {
	o := outliner{decoder: decoder{Reader: *NewReader(b), memo: map[uint32]any{}}}
	for len(all) < n && o.err == nil {
		if op, arg := o.Next(); op == OpStop {
			all = append(all, o.pop())
		} else {
			o.scalar(op, arg)
		}
	}
	return all, o.err
}

type outliner struct {
	decoder
	ids Persistent // so far
}

// scalar runs the opcodes of scalars and of the memo.
func (o *outliner) scalar(op byte, arg []byte) {
	switch op {
	case OpProto, OpFrame, OpMark, OpNone, OpBinInt1, OpBinInt2, OpBinInt, OpEmptyTuple, OpTuple1, OpTuple2, OpTuple3,
		OpTuple, OpBinGet, OpLongBinGet:
		o.do(op, arg)
	case OpBinUnicode, OpShortBinUnicode, OpBinUnicode8, OpBinString, OpShortBinString, OpBinBytes, OpShortBinBytes,
		OpBinBytes8:
		o.push(string(arg))
	case OpInt, OpLong, OpLong1:
		o.push(integer(op, arg))
	case OpBinPut, OpLongBinPut:
		o.memo[uint32(Uint(arg))] = o.top()
	case OpMemoize:
		o.memo[uint32(len(o.memo))] = o.top()
	case OpPut, OpGet:
		n, err := strconv.ParseUint(string(arg), 10, 32)
		if o.require(err == nil); op == OpPut {
			o.memo[uint32(n)] = o.top()
		} else {
			o.push(o.memo[uint32(n)])
		}
	default:
		o.compose(op)
	}
}

// integer returns an int64, or an Object for a number that does not fit.
func integer(op byte, arg []byte) any {
	if op == OpLong1 && len(arg) <= 8 {
		return Int(arg)
	}
	if n := len(arg); op == OpLong && n > 0 && arg[n-1] == 'L' {
		arg = arg[:n-1]
	}
	if n, err := strconv.ParseInt(string(arg), 10, 64); err == nil && op != OpLong1 {
		return n
	}
	return &Object{}
}

func (o *outliner) top() any {
	v := o.pop()
	o.push(v)
	return v
}

// object returns the top of the stack, which an opcode changes.
func (o *outliner) object() *Object {
	if v, ok := o.top().(*Object); ok {
		return v
	}
	return &Object{}
}

// compose runs the opcodes of the stack, of containers and of instances.
func (o *outliner) compose(op byte) {
	switch op {
	case OpPop:
		if n := len(o.marks); n > 0 && o.marks[n-1] == len(o.stack) {
			o.popMark()
		} else {
			o.pop()
		}
	case OpPopMark, OpAppends, OpAddItems:
		o.popMark()
	case OpAppend:
		o.pop()
	case OpDup:
		o.push(o.top())
	case OpReadOnlyBuffer:
	case OpSetItem:
		value, key := o.pop(), o.pop()
		v := o.object()
		v.Items = append(v.Items, key, value)
	case OpSetItems, OpDict:
		items := o.popMark()
		if o.require(len(items)%2 == 0); op == OpDict {
			o.push(&Object{})
		}
		v := o.object()
		v.Items = append(v.Items, items...)
	case OpBuild:
		state := o.pop()
		o.object().State = state
	case OpBinPersID:
		o.pop()
		o.push(o.ids)
		o.ids++
	case OpList, OpFrozenSet, OpInst, OpObj:
		o.popMark()
		o.push(&Object{})
	case OpNewObjEx:
		o.pop()
		fallthrough
	case OpReduce, OpNewObj, OpStackGlobal:
		o.pop()
		o.pop()
		fallthrough
	default:
		o.push(&Object{})
	}
}
