package pickle

// The opcodes, named as in Python's Lib/pickletools.py, by the protocol that introduced them.
const (
	OpMark    = '('
	OpStop    = '.'
	OpPop     = '0'
	OpDup     = '2'
	OpFloat   = 'F'
	OpInt     = 'I'
	OpLong    = 'L'
	OpNone    = 'N'
	OpPersID  = 'P'
	OpReduce  = 'R'
	OpString  = 'S'
	OpUnicode = 'V'
	OpAppend  = 'a'
	OpBuild   = 'b'
	OpGlobal  = 'c'
	OpDict    = 'd'
	OpGet     = 'g'
	OpInst    = 'i'
	OpList    = 'l'
	OpPut     = 'p'
	OpSetItem = 's'
	OpTuple   = 't'

	// Protocol 1.
	OpEmptyTuple     = ')'
	OpPopMark        = '1'
	OpBinFloat       = 'G' // big-endian, unlike all other numbers
	OpBinInt         = 'J' // signed
	OpBinInt1        = 'K'
	OpBinInt2        = 'M'
	OpBinPersID      = 'Q'
	OpBinString      = 'T' // a str of Python 2
	OpShortBinString = 'U'
	OpBinUnicode     = 'X'
	OpEmptyList      = ']'
	OpAppends        = 'e'
	OpBinGet         = 'h'
	OpLongBinGet     = 'j'
	OpObj            = 'o'
	OpBinPut         = 'q'
	OpLongBinPut     = 'r'
	OpSetItems       = 'u'
	OpEmptyDict      = '}'

	// Protocol 2.
	OpProto    = 0x80
	OpNewObj   = 0x81
	OpExt1     = 0x82
	OpExt2     = 0x83
	OpExt4     = 0x84
	OpTuple1   = 0x85
	OpTuple2   = 0x86
	OpTuple3   = 0x87
	OpNewTrue  = 0x88
	OpNewFalse = 0x89
	OpLong1    = 0x8a // signed
	OpLong4    = 0x8b

	// Protocol 3.
	OpBinBytes      = 'B'
	OpShortBinBytes = 'C'

	// Protocol 4.
	OpShortBinUnicode = 0x8c
	OpBinUnicode8     = 0x8d
	OpBinBytes8       = 0x8e
	OpEmptySet        = 0x8f
	OpAddItems        = 0x90
	OpFrozenSet       = 0x91
	OpNewObjEx        = 0x92
	OpStackGlobal     = 0x93
	OpMemoize         = 0x94
	OpFrame           = 0x95 // its argument is the frame's length; the frame's opcodes follow as usual

	// Protocol 5.
	OpByteArray8     = 0x96
	OpNextBuffer     = 0x97
	OpReadOnlyBuffer = 0x98
)

// layout is the form of an opcode's argument.
type layout struct {
	kind uint8
	n    uint8
}

const (
	unknown = iota
	fixed   // n bytes
	counted // n bytes of length, little-endian, then that many bytes
	lines   // n lines, each with a line feed
)

var layouts = [256]layout{
	OpMark: {fixed, 0}, OpStop: {fixed, 0}, OpPop: {fixed, 0}, OpPopMark: {fixed, 0}, OpDup: {fixed, 0},
	OpNone: {fixed, 0}, OpNewTrue: {fixed, 0}, OpNewFalse: {fixed, 0}, OpMemoize: {fixed, 0}, OpBinPersID: {fixed, 0},
	OpEmptyTuple: {fixed, 0}, OpTuple1: {fixed, 0}, OpTuple2: {fixed, 0}, OpTuple3: {fixed, 0}, OpTuple: {fixed, 0},
	OpEmptyList: {fixed, 0}, OpList: {fixed, 0}, OpAppend: {fixed, 0}, OpAppends: {fixed, 0},
	OpEmptyDict: {fixed, 0}, OpDict: {fixed, 0}, OpSetItem: {fixed, 0}, OpSetItems: {fixed, 0},
	OpEmptySet: {fixed, 0}, OpFrozenSet: {fixed, 0}, OpAddItems: {fixed, 0},
	OpStackGlobal: {fixed, 0}, OpReduce: {fixed, 0}, OpObj: {fixed, 0}, OpNewObj: {fixed, 0}, OpNewObjEx: {fixed, 0},
	OpBuild: {fixed, 0}, OpNextBuffer: {fixed, 0}, OpReadOnlyBuffer: {fixed, 0},

	OpProto: {fixed, 1}, OpBinInt1: {fixed, 1}, OpBinGet: {fixed, 1}, OpBinPut: {fixed, 1}, OpExt1: {fixed, 1},
	OpBinInt2: {fixed, 2}, OpExt2: {fixed, 2},
	OpBinInt: {fixed, 4}, OpLongBinGet: {fixed, 4}, OpLongBinPut: {fixed, 4}, OpExt4: {fixed, 4},
	OpBinFloat: {fixed, 8}, OpFrame: {fixed, 8},

	OpShortBinString: {counted, 1}, OpShortBinBytes: {counted, 1}, OpShortBinUnicode: {counted, 1},
	OpLong1:     {counted, 1},
	OpBinString: {counted, 4}, OpBinBytes: {counted, 4}, OpBinUnicode: {counted, 4}, OpLong4: {counted, 4},
	OpBinBytes8: {counted, 8}, OpBinUnicode8: {counted, 8}, OpByteArray8: {counted, 8},

	OpInt: {lines, 1}, OpLong: {lines, 1}, OpFloat: {lines, 1}, OpString: {lines, 1}, OpUnicode: {lines, 1},
	OpGet: {lines, 1}, OpPut: {lines, 1}, OpPersID: {lines, 1},
	OpGlobal: {lines, 2}, OpInst: {lines, 2},
}
