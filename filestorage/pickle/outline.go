package pickle

import (
	"errors"
	"hash/maphash"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// An outline has the values nil, bool, int64, float64, string (for text and for bytes), Tuple, *Long and these.
type (
	// Persistent stands for a persistent id: it is the number of persistent ids before it.
	Persistent int
	// Global is the dotted name of a class or a function.
	Global string
	// Object is a dict, a list, a set, an instance, or any other value.
	Object struct {
		Class    Global // "dict", "list", "set", or what would be called; "": it is not known
		Args     Tuple  // of that call
		Items    []any  // keys and values in turn
		Elements []any  // of a list or a set
		Dropped  int    // further elements: see maxElements
		State    any    // of an instance
	}
)

// ErrTooMany is the error about an outline past its limit.
var ErrTooMany = errors.New("too many values")

// maxElements is how many elements an outline keeps of all its lists and sets.
const maxElements = 1 << 18

// run returns the outlines of the next n pickles.
func (o *outliner) run(n, limit int, dropped []Long) (all []any, err error) {
	for len(all) < n && o.err == nil {
		switch op, arg := o.Next(); {
		case op == OpStop:
			all = append(all, o.pop())
		case len(dropped) > 0 && dropped[0].standIn == o.Offset():
			o.push(&dropped[0])
			dropped = dropped[1:]
		default:
			height := len(o.stack)
			if o.scalar(op, arg); op == OpSetItem || op == OpSetItems || op == OpDict || op == OpTuple {
				if limit -= max(height-len(o.stack), 0); limit < 0 {
					o.Fail(ErrTooMany)
				}
			}
		}
	}
	return all, o.err
}

type outliner struct {
	decoder
	ids      Persistent // so far
	elements int
	inOrder  []any   // the beginning of the memo, which is all of it if Python 3 has written the pickle
	record   *Record // gets the classes; may be nil
	shared   *sharedValues
}

// save puts the top of the stack into the memo.
func (o *outliner) save(n uint32) {
	switch v := o.top(); {
	case int64(n) < int64(len(o.inOrder)):
		o.inOrder[n] = v
	case int64(n) == int64(len(o.inOrder)) && len(o.memo) == 0:
		o.inOrder = append(o.inOrder, v)
	case o.memo == nil:
		o.memo = map[uint32]any{n: v}
	default:
		o.memo[n] = v
	}
}

// saved returns a value of the memo. ok is false if there is none.
func (o *outliner) saved(n uint32) (v any, ok bool) {
	if int64(n) < int64(len(o.inOrder)) {
		return o.inOrder[n], true
	}
	v, ok = o.memo[n]
	return v, ok
}

// scalar runs the opcodes of scalars and of the memo.
func (o *outliner) scalar(op byte, arg []byte) {
	switch op {
	case OpProto, OpFrame, OpMark, OpNone, OpBinInt1, OpBinInt2, OpBinInt, OpEmptyTuple, OpTuple1, OpTuple2, OpTuple3,
		OpTuple, OpNewTrue, OpNewFalse, OpBinFloat:
		o.do(op, arg)
	case OpBinUnicode, OpShortBinUnicode, OpBinUnicode8, OpBinString, OpShortBinString, OpBinBytes, OpShortBinBytes,
		OpBinBytes8:
		if size := int64(len(arg)); size > longArgument {
			o.push(&Long{Offset: o.Offset() - size, Size: size, Sum: maphash.Bytes(seed, arg),
				Head: string(arg[:longHead])})
		} else {
			o.push(o.shared.text(arg))
		}
	case OpString, OpUnicode:
		o.push(unescape(op, arg))
	case OpGlobal:
		class := o.shared.class(arg)
		o.record.note(class.(Global))
		o.push(class)
	case OpInt, OpLong, OpLong1:
		o.push(integer(op, arg))
	case OpBinPut, OpLongBinPut:
		o.save(uint32(Uint(arg)))
	case OpMemoize:
		o.save(uint32(len(o.inOrder) + len(o.memo)))
	case OpBinGet, OpLongBinGet:
		v, ok := o.saved(uint32(Uint(arg)))
		o.require(ok)
		o.push(v)
	case OpPut, OpGet:
		n, err := strconv.ParseUint(string(arg), 10, 32)
		if o.require(err == nil); op == OpPut {
			o.save(uint32(n))
		} else {
			v, _ := o.saved(uint32(n))
			o.push(v)
		}
	default:
		o.compose(op, arg)
	}
}

// integer returns an int64, a bool of protocol 1, or an Object for a number that does not fit.
func integer(op byte, arg []byte) any {
	if op == OpInt && (string(arg) == "00" || string(arg) == "01") {
		return arg[1] == '1'
	}
	if op == OpLong1 && len(arg) <= 8 {
		return Int(arg)
	}
	if n := len(arg); op == OpLong && n > 0 && arg[n-1] == 'L' {
		arg = arg[:n-1]
	}
	if n, err := strconv.ParseInt(string(arg), 10, 64); err == nil && op != OpLong1 {
		return n
	}
	if op != OpLong1 {
		return &Object{Class: "int", Args: Tuple{string(arg)}}
	}
	n := big.NewInt(int64(int8(arg[len(arg)-1])))
	for _, c := range slices.Backward(arg[:len(arg)-1]) {
		n.Add(n.Lsh(n, 8), big.NewInt(int64(c)))
	}
	return &Object{Class: "int", Args: Tuple{n.String()}}
}

func global(lines []byte) Global { return Global(strings.Replace(string(lines), "\n", ".", 1)) }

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

// compose runs the opcodes of the stack and of containers.
func (o *outliner) compose(op byte, arg []byte) {
	switch op {
	case OpPop:
		if n := len(o.marks); n > 0 && o.marks[n-1] == len(o.stack) {
			o.popMark()
		} else {
			o.pop()
		}
	case OpPopMark:
		o.popMark()
	case OpAppends, OpAddItems:
		o.add(o.popMark()...)
	case OpAppend:
		o.add(o.pop())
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
			o.push(&Object{Class: "dict"})
		}
		v := o.object()
		if v.Items == nil {
			v.Items = items // popMark has copied them
		} else {
			v.Items = append(v.Items, items...)
		}
	case OpBuild:
		state := o.pop()
		o.object().State = state
	case OpBinPersID:
		o.record.noteID(o.pop())
		o.push(o.ids)
		o.ids++
	case OpEmptyDict, OpEmptyList, OpEmptySet:
		o.push(&Object{Class: containers[op]})
	case OpList, OpFrozenSet:
		elements := o.popMark()
		o.push(&Object{Class: containers[op]})
		o.add(elements...)
	default:
		o.push(o.call(op, arg))
	}
}

var containers = [256]Global{OpEmptyDict: "dict", OpEmptyList: "list", OpList: "list", OpEmptySet: "set",
	OpFrozenSet: "set"}

// add appends elements to the top of the stack.
func (o *outliner) add(elements ...any) {
	v, n := o.object(), min(len(elements), maxElements-o.elements)
	v.Elements, v.Dropped, o.elements = append(v.Elements, elements[:n]...), v.Dropped+len(elements)-n, o.elements+n
}

// call returns the result of any other opcode.
func (o *outliner) call(op byte, arg []byte) any {
	v := &Object{}
	switch op {
	case OpStackGlobal:
		name, _ := o.pop().(string)
		module, _ := o.pop().(string)
		return o.record.note(Global(module + "." + name))
	case OpInst:
		v.Class, v.Args = o.record.note(global(arg)), o.popMark()
	case OpObj:
		v.Args = o.popMark()
	case OpNewObjEx:
		o.pop()
		fallthrough
	case OpReduce, OpNewObj:
		v.Args, _ = o.pop().(Tuple)
		v.Class, _ = o.pop().(Global)
	default:
		v.Args = Tuple{string(arg)}
	}
	isIndirect := op == OpObj || strings.HasSuffix(string(v.Class), "reg._reconstructor") ||
		strings.HasSuffix(string(v.Class), "reg.__newobj__")
	if isIndirect && len(v.Args) > 0 { // the class is the first argument
		v.Class, _ = v.Args[0].(Global)
		v.Args = v.Args[1:]
	}
	return v
}
