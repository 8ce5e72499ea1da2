// Package inflate decodes a deflate stream (RFC 1951) that is in memory as a whole, about twice as fast as a reader
// that must be able to stop after any byte.
//
// It decodes only a stream that is complete, right and fits. About any other it reports no more than that, so the
// caller gives it to an ordinary reader, which returns the bytes before the fault and names the fault.
//
//	var d inflate.Decoder
//	n, read, ok := d.Decode(raw, stored) // raw[:n] is what stored[:read] holds
package inflate

import "encoding/binary"

// Decoder holds the tables of one block, 24 KiB. The zero value is ready. One goroutine at a time may use it.
type Decoder struct {
	lit     [litSize]entry
	dist    [distSize]entry
	lengths [maxLit + maxDist]uint8 // of the codes of a block: literals and lengths, then distances

	src, dst []byte
	in, out  int
	// The next bits of src, the first in the lowest bit. More than count may be set: those of src[in:], again.
	bits  uint64
	count uint
}

// Decode decodes the deflate stream at the beginning of src into dst. It returns the number of decoded bytes and the
// number of bytes that the stream takes of src. ok is false when the stream is damaged, incomplete, or holds more than
// dst takes. It may write anywhere in dst, whatever it returns.
func (d *Decoder) Decode(dst, src []byte) (n, read int, ok bool) {
	d.src, d.dst, d.in, d.out, d.bits, d.count = src, dst, 0, 0, 0, 0
	defer func() { d.src, d.dst = nil, nil }()
	for last := false; !last; {
		d.refill()
		if d.count < 3 {
			return 0, 0, false
		}
		last = d.bits&1 != 0
		kind := d.bits >> 1 & 3
		d.take(3)
		switch kind {
		case 0:
			ok = d.stored()
		case 1:
			ok = d.empty() || d.fixedCodes() && d.block()
		case 2:
			ok = d.readCodes() && d.block()
		default:
			ok = false
		}
		if !ok {
			return 0, 0, false
		}
	}
	return d.out, d.in - int(d.count/8), true
}

// refill brings count to at least 56, or as far as src goes.
func (d *Decoder) refill() {
	if d.in <= len(d.src)-8 {
		d.bits |= binary.LittleEndian.Uint64(d.src[d.in:]) << d.count
		d.in += int(63-d.count) / 8
		d.count |= 56
		return
	}
	for ; d.count < 56 && d.in < len(d.src); d.in++ {
		d.bits |= uint64(d.src[d.in]) << d.count
		d.count += 8
	}
}

// take drops n bits, at most count.
func (d *Decoder) take(n uint) {
	d.bits >>= n
	d.count -= n
}

// empty takes the rest of a block with fixed codes that has no symbol but its end. Encoders end a stream with one, and
// the tables would take a fifth of the time of a small stream.
func (d *Decoder) empty() bool {
	if d.count < 7 || d.bits&(1<<7-1) != 0 {
		return false
	}
	d.take(7)
	return true
}

// stored copies a block that is not compressed: its length, the inverted length, and the bytes.
func (d *Decoder) stored() bool {
	d.in -= int(d.count / 8) // it begins with the next whole byte
	d.bits, d.count = 0, 0
	if len(d.src)-d.in < 4 {
		return false
	}
	n := binary.LittleEndian.Uint16(d.src[d.in:])
	from := d.src[d.in+4:]
	if binary.LittleEndian.Uint16(d.src[d.in+2:]) != ^n || len(from) < int(n) || len(d.dst)-d.out < int(n) {
		return false
	}
	copy(d.dst[d.out:], from[:n])
	d.in += 4 + int(n)
	d.out += int(n)
	return true
}
