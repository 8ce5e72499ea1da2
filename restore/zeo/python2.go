package zeo

import (
	"bytes"
	"slices"

	"zodbrepl/filestorage/pickle"
)

// Python 2 has one type, str, for bytes and for most texts. Up to ZEO 5.1 its clients write pickles of protocol 1, and
// read none beyond protocol 2.

// isPython2 reports whether a call of register comes from Python 2: only its str has that opcode.
func isPython2(register []byte) bool { return bytes.Contains(register, []byte("U\x08register")) }

// toPython2 changes the opcodes of appendValue into those of protocol 2, in place: a str has the same layout as bytes
// and as a text. The last opcode may be without its bytes, as before a stream.
func toPython2(opcodes []byte) {
	for r := pickle.NewReader(opcodes); r.More(); {
		at, op := r.Offset(), r.Op()
		switch arg := r.Arg(op); op {
		case pickle.OpProto:
			opcodes[at+1] = 2
		case pickle.OpShortBinBytes:
			opcodes[at] = pickle.OpShortBinString
		case pickle.OpBinBytes:
			opcodes[at] = pickle.OpBinString
		case pickle.OpBinUnicode:
			if !slices.ContainsFunc(arg, func(c byte) bool { return c >= 0x80 }) {
				opcodes[at] = pickle.OpBinString
			}
		}
	}
}

// withNewObj returns a copy of a request in which a Prefix is made as in protocol 2. Protocol 1 calls a function.
func withNewObj(request []byte) []byte {
	class := "c" + prefixClass{}.Global() + "\n"
	return bytes.ReplaceAll(request, []byte("ccopy_reg\n_reconstructor\n("+class+"c__builtin__\nobject\nNtR"),
		[]byte(class+")\x81"))
}

// withBytes returns a dict whose values compare as in Python 2, where a text equals its bytes.
func withBytes(d dict) dict {
	d = slices.Clone(d)
	for i := range d {
		if text, ok := d[i].Value.(string); ok {
			d[i].Value = []byte(text)
		}
	}
	return d
}
