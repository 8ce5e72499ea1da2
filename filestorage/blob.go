package filestorage

import (
	"bytes"
	"compress/zlib"
	"io"

	"zodbrepl/filestorage/pickle"
)

// The data of a data record is two pickles: the object's class, then its state. A blob's state is None, because its
// content is a file of its own (ZODB: blob.py):
//
//	+-----------------------------------+-----------+
//	| 80 03 c ZODB.blob\nBlob\n q 00 .  | 80 03 N . |
//	+-----------------------------------+-----------+
//
// The protocol (80 03) and the memo (q 00) may differ or be missing.

const blobClass = "ZODB.blob\nBlob"

// zlibHead is how much of a compressed record is unpacked, in bytes. A blob's first pickle is shorter.
const zlibHead = 1 << 10

// transformMark begins the data that a storage wrapper has transformed. A letter follows: z for zc.zlibstorage, e for
// cipher.encryptingstorage. No pickle of a class begins with it, as it is the opcode that ends a pickle.
const transformMark = '.'

func isCompressed(data []byte) bool { return bytes.HasPrefix(data, []byte(".z")) }

// unpacked returns the beginning of data that zc.zlibstorage compressed, and other data as it is.
func unpacked(data []byte) []byte {
	if !isCompressed(data) {
		return data
	}
	z, err := zlib.NewReader(bytes.NewReader(data[2:]))
	if err != nil {
		return data
	}
	defer z.Close()
	var head [zlibHead]byte
	n, _ := io.ReadFull(z, head[:]) // data may be cut, so the stream may end early
	return head[:n]
}

func hasBlobClass(data []byte) bool {
	data = data[:min(len(data), HeadSize)]
	if !bytes.Contains(data, []byte(blobClass)) { // rules out most records at less cost than their opcodes
		return false
	}
	r := pickle.NewReader(data)
	op, arg := r.Next()
	for op == pickle.OpProto && arg[0] <= 3 {
		op, arg = r.Next()
	}
	if op != pickle.OpGlobal || string(arg) != blobClass {
		return false
	}
	op, _ = r.Next()
	for op == pickle.OpPut || op == pickle.OpBinPut || op == pickle.OpLongBinPut {
		op, _ = r.Next()
	}
	return op == pickle.OpStop
}
