package pickle

import "encoding/binary"

// AppendInt appends n as Python pickles an int with protocol 2 and later.
func AppendInt(b []byte, n int64) []byte {
	switch {
	case n >= 0 && n < 1<<8:
		return append(b, OpBinInt1, byte(n))
	case n >= 0 && n < 1<<16:
		return binary.LittleEndian.AppendUint16(append(b, OpBinInt2), uint16(n))
	case n == int64(int32(n)):
		return binary.LittleEndian.AppendUint32(append(b, OpBinInt), uint32(n))
	}
	size := 8
	for n<<(72-8*size)>>(72-8*size) == n { // one byte less has the same sign
		size--
	}
	return append(append(b, OpLong1, byte(size)), binary.LittleEndian.AppendUint64(nil, uint64(n))[:size]...)
}

// AppendBytesHeader appends the opcode and the length that precede size bytes in protocol 3. The caller adds the
// bytes, so that they need not be copied.
func AppendBytesHeader(b []byte, size int) []byte {
	if size < 1<<8 {
		return append(b, OpShortBinBytes, byte(size))
	}
	return binary.LittleEndian.AppendUint32(append(b, OpBinBytes), uint32(size))
}
