package inflate

import "encoding/binary"

const (
	word = 8
	// margin is the most that one round of the loop in block writes behind out: two literals, the longest match, and
	// the rest of the word in which it ends.
	margin = 2 + 258 + word
)

// block decodes the symbols of a block, up to its end.
//
// A round of the loop decodes three literals, or up to two and a match. Its conditions leave room for the loads and
// stores of a round; the symbols near the end of src or dst are left to lastSymbols. All state is in local variables,
// of which the compiler keeps most in registers. The expressions and the conditions that repeat what is known have the
// form from which it finds that it need not check an index. Of count only the lowest six bits are right in the loop,
// which saves an instruction for each symbol.
func (d *Decoder) block() bool {
	src, dst, in, out, bits, count := d.src, d.dst, d.in, d.out, d.bits, d.count
	lit, dist := &d.lit, &d.dist
	for in >= 0 && in <= len(src)-word && out >= 0 && out <= len(dst)-margin {
		bits |= binary.LittleEndian.Uint64(src[in:]) << (count & 63)
		in += int(^count / 8 & 7)
		count |= 56
		e := lit[bits&(1<<litBits-1)]
		if e&literal != 0 {
			bits >>= e & 63
			count -= uint(e)
			dst[out] = byte(e >> 16)
			e = lit[bits&(1<<litBits-1)]
			if e&literal != 0 {
				bits >>= e & 63
				count -= uint(e)
				dst[out+1] = byte(e >> 16)
				e = lit[bits&(1<<litBits-1)]
				if e&literal != 0 {
					bits >>= e & 63
					count -= uint(e)
					dst[out+2] = byte(e >> 16)
					out += 3
					continue
				}
				out++
			}
			out++
			if in > len(src)-word {
				break
			}
			bits |= binary.LittleEndian.Uint64(src[in:]) << (count & 63)
			in += int(^count / 8 & 7)
			count |= 56
		}
		if e&special != 0 {
			if e&more != 0 {
				e = e.second(lit[:], litBits, bits)
			}
			if e&literal != 0 {
				bits >>= e & 63
				count -= uint(e)
				dst[out] = byte(e >> 16)
				out++
				continue
			}
			if e&special != 0 {
				d.in, d.out, d.bits, d.count = in, out, bits>>(e&63), (count-uint(e))&63
				return e&endBlock != 0
			}
		}
		length := e.value(bits)
		bits >>= e & 63
		count -= uint(e)

		e = dist[bits&(1<<distBits-1)]
		if e&more != 0 {
			e = e.second(dist[:], distBits, bits)
		}
		far := e.value(bits)
		bits >>= e & 63
		count -= uint(e)
		from := out - far
		if e&special != 0 || from < 0 || from > len(dst)-3*word || out < 0 || out > len(dst)-3*word {
			return false // the first two conditions can be true
		}
		end := out + length
		if far >= word {
			binary.LittleEndian.PutUint64(dst[out:], binary.LittleEndian.Uint64(dst[from:]))
			binary.LittleEndian.PutUint64(dst[out+word:], binary.LittleEndian.Uint64(dst[from+word:]))
			binary.LittleEndian.PutUint64(dst[out+2*word:], binary.LittleEndian.Uint64(dst[from+2*word:]))
			switch {
			case length <= 3*word:
			case far >= length:
				copy(dst[out+3*word:end], dst[from+3*word:])
			default:
				for out += 3 * word; out < end; out += word {
					binary.LittleEndian.PutUint64(dst[out:], binary.LittleEndian.Uint64(dst[out-far:]))
				}
			}
		} else {
			for ; out < end; out += far { // a word repeats its first far bytes
				binary.LittleEndian.PutUint64(dst[out:], binary.LittleEndian.Uint64(dst[out-far:]))
			}
		}
		out = end
	}
	d.in, d.out, d.bits, d.count = in, out, bits, count&63
	return d.lastSymbols()
}

// lastSymbols does what block does, one symbol and one byte at a time. Every load and store is checked.
func (d *Decoder) lastSymbols() bool {
	for {
		d.refill()
		e := d.lit[d.bits&(1<<litBits-1)]
		if e&more != 0 {
			e = e.second(d.lit[:], litBits, d.bits)
		}
		length := e.value(d.bits)
		if uint(e&63) > d.count {
			return false
		}
		d.take(uint(e & 63))
		switch {
		case e&special != 0:
			return e&endBlock != 0
		case e&literal != 0:
			if d.out == len(d.dst) {
				return false
			}
			d.dst[d.out] = byte(e >> 16)
			d.out++
			continue
		}

		d.refill()
		e = d.dist[d.bits&(1<<distBits-1)]
		if e&more != 0 {
			e = e.second(d.dist[:], distBits, d.bits)
		}
		far := e.value(d.bits)
		if e&special != 0 || uint(e&63) > d.count || far > d.out || length > len(d.dst)-d.out {
			return false
		}
		d.take(uint(e & 63))
		for ; length > 0; length-- {
			d.dst[d.out] = d.dst[d.out-far]
			d.out++
		}
	}
}
