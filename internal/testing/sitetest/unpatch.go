package sitetest

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A patch is: magic(8) size(8) hash(32) gzip(steps).
const patchMagic, patchHeader = "zrpatch1", 48

// IsPatch reports whether the plain content of a file begins as a patch does.
func IsPatch(content string) bool {
	return len(content) > patchHeader && strings.HasPrefix(content, patchMagic)
}

// Unpatch returns the Data.fs that a patch makes of its base, by docs/format.md. It compares no hash.
func Unpatch(base, patch []byte) (result []byte, err error) {
	defer func() {
		if outOfRange := recover(); outOfRange != nil {
			result, err = nil, fmt.Errorf("the patch does not fit its base: %v", outOfRange)
		}
	}()
	z, err := gzip.NewReader(bytes.NewReader(patch[patchHeader:]))
	if err != nil {
		return nil, err
	}
	steps, err := io.ReadAll(z)
	if err != nil {
		return nil, err
	}
	number := func() uint64 {
		n, size := binary.Uvarint(steps)
		steps = steps[max(size, 1):]
		return n
	}
	for base, steps = relative(base), slices.Clip(steps); len(steps) > 0; {
		copied, skipped, inserted := number(), number(), number()
		result = append(append(result, base[:copied]...), steps[:inserted]...)
		base, steps = base[copied+skipped:], steps[inserted:]
	}
	if size := binary.BigEndian.Uint64(patch[len(patchMagic):]); size != uint64(len(result)) {
		return nil, fmt.Errorf("the patch gives %d bytes, not %d", len(result), size)
	}
	return relative(result), nil
}

// relative converts a Data.fs to its relative form, or back.
func relative(data []byte) []byte {
	const transactionHeader, recordHeader, backPointer = 23, 42, 8
	b, order := slices.Clip(slices.Clone(data)), binary.BigEndian
	for t := uint64(len("FS30")); t < uint64(len(b)); {
		end, r := t+order.Uint64(b[t+8:]), t+transactionHeader
		for _, length := range []uint64{17, 19, 21} { // of the user, the description and the extension
			r += uint64(order.Uint16(b[t+length:]))
		}
		for r < end {
			if prev := order.Uint64(b[r+16:]); prev != 0 && prev != t {
				order.PutUint64(b[r+16:], t-prev)
			}
			order.PutUint64(b[r+24:], t-order.Uint64(b[r+24:]))
			size := order.Uint64(b[r+34:])
			if r += recordHeader + size; size == 0 {
				r += backPointer
			}
		}
		t = end + 8
	}
	return b
}
