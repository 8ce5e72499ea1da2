package inflate

import "math/bits"

const (
	maxLit  = 288 // literals, end of block, lengths; the last two are in no valid stream
	maxDist = 32  // likewise
	maxCode = 15  // bits of a code

	litBits    = 11 // of the first table; longer codes continue in a second one
	distBits   = 9
	lengthBits = 7 // for the codes of code lengths, which are not longer

	// A second table has at least two codes, so there are at most half as many as codes.
	litSize  = 1<<litBits + maxLit/2<<(maxCode-litBits)
	distSize = 1<<distBits + maxDist/2<<(maxCode-distBits)
)

// entry is what the next bits mean: one load tells all that is needed to decode them.
//
//	bits  0 to 5     bits to take: the code and the extra bits behind it
//	      6          special: neither literal, length nor distance
//	      7          literal
//	      8 to 13    bits of the code alone
//	     14          special: end of the block
//	     15          special: the code continues in a second table
//	     16 to 31    the literal, the smallest length or distance, or where the second table begins
//
// A special entry that is neither of the two stands for bits that no code begins with.
type entry uint32

const (
	special  entry = 1 << 6
	literal  entry = 1 << 7
	endBlock entry = 1 << 14
	more     entry = 1 << 15
)

// value returns the length or distance: the smallest of its code plus the extra bits.
func (e entry) value(bits uint64) int {
	return int(e>>16) + int(bits&(1<<(e&63)-1)>>(e>>8&63))
}

// second returns the entry of a code that is longer than the first table takes.
func (e entry) second(table []entry, first int, bits uint64) entry {
	return table[int(e>>16)+int(bits>>first&(1<<(maxCode-first)-1))]
}

// What the codes mean, without their own bits.
var litMeaning, distMeaning, lengthMeaning = meanings()

func meanings() (lit [maxLit]entry, dist [maxDist]entry, length [19]entry) {
	for i := range 256 {
		lit[i] = entry(i)<<16 | literal
	}
	lit[256] = special | endBlock
	for i, least := 257, 3; i < 285; i++ {
		extra := max(0, (i-261)/4)
		lit[i] = entry(least<<16 | extra)
		least += 1 << extra
	}
	lit[285], lit[286], lit[287] = 258<<16, special, special
	for i, least := 0, 1; i < 30; i++ {
		extra := max(0, i/2-1)
		dist[i] = entry(least<<16 | extra)
		least += 1 << extra
	}
	dist[30], dist[31] = special, special
	for i := range length {
		length[i] = entry(i) << 16
	}
	length[16] |= 2
	length[17] |= 3
	length[18] |= 7
	return lit, dist, length
}

// fixedCodes makes the tables of a block without codes of its own.
func (d *Decoder) fixedCodes() bool {
	for i := range d.lengths {
		switch {
		case i < 144:
			d.lengths[i] = 8
		case i < 256:
			d.lengths[i] = 9
		case i < 280:
			d.lengths[i] = 7
		case i < maxLit:
			d.lengths[i] = 8
		default:
			d.lengths[i] = 5
		}
	}
	return d.tables(maxLit, maxDist)
}

// lengthOrder is the order in which a block has the lengths of the codes of code lengths.
var lengthOrder = [...]uint8{16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15}

// readCodes reads the code lengths of a block and makes its tables.
func (d *Decoder) readCodes() bool {
	d.refill()
	if d.count < 14 {
		return false
	}
	lits, dists, n := int(d.bits&31)+257, int(d.bits>>5&31)+1, int(d.bits>>10&15)+4
	if lits > maxLit-2 || dists > maxDist-2 {
		return false
	}
	d.take(14)
	var lengths [len(lengthOrder)]uint8
	for _, i := range lengthOrder[:n] {
		d.refill()
		if d.count < 3 {
			return false
		}
		lengths[i] = uint8(d.bits & 7)
		d.take(3)
	}
	// The table of distances is free until all lengths are read.
	if !build(d.dist[:], lengthBits, lengths[:], lengthMeaning[:]) {
		return false
	}
	for i := 0; i < lits+dists; {
		d.refill()
		e := d.dist[d.bits&(1<<lengthBits-1)]
		extra := int(d.bits & (1<<(e&63) - 1) >> (e >> 8 & 63))
		if e&special != 0 || uint(e&63) > d.count {
			return false
		}
		d.take(uint(e & 63))
		length, times := uint8(e>>16), 1
		switch length {
		case 16:
			if i == 0 {
				return false
			}
			length, times = d.lengths[i-1], 3+extra
		case 17:
			length, times = 0, 3+extra
		case 18:
			length, times = 0, 11+extra
		}
		if times > lits+dists-i {
			return false
		}
		for ; times > 0; times-- {
			d.lengths[i] = length
			i++
		}
	}
	return d.tables(lits, dists)
}

func (d *Decoder) tables(lits, dists int) bool {
	return build(d.lit[:], litBits, d.lengths[:lits], litMeaning[:]) &&
		build(d.dist[:], distBits, d.lengths[lits:lits+dists], distMeaning[:])
}

// build fills a table, whose first part takes so many bits, from the lengths of the codes. It reports whether they are
// those of a complete prefix code. As in zlib, no code and a single one of one bit are good, too.
func build(table []entry, first int, lengths []uint8, meaning []entry) bool {
	var place [maxCode + 2]int // in sorted, by length: of its first code, later behind its last
	for _, n := range lengths {
		place[n+1]++
	}
	codes, free := len(lengths)-place[1], 1
	place[1] = 0
	for n := 1; n <= maxCode; n++ {
		if free = free<<1 - place[n+1]; free < 0 {
			return false
		}
		place[n+1] += place[n]
	}
	if free > 0 && (codes > 1 || codes != place[2]) {
		return false
	}
	var sorted [maxLit]uint16
	for i, n := range lengths {
		if n > 0 {
			sorted[place[n]] = uint16(i)
			place[n]++
		}
	}
	// With each bit more, the table is doubled. Then the codes of that length take what no shorter one has.
	table[0] = special
	code, k, second := 0, 0, 1<<first
	for n := 1; n <= maxCode; n++ {
		if n <= first {
			copy(table[1<<(n-1):], table[:1<<(n-1)])
		}
		for code <<= 1; k < place[n]; code++ {
			e := meaning[sorted[k]] + entry(n<<8|n)
			k++
			at := int(bits.Reverse16(uint16(code)) >> (16 - n)) // a code begins with its highest bit
			if n <= first {
				table[at] = e
				continue
			}
			begin := &table[at&(1<<first-1)]
			if *begin == special {
				*begin |= more | entry(second)<<16
				second += 1 << (maxCode - first)
			}
			rest := table[*begin>>16:][:1<<(maxCode-first)]
			for at >>= first; at < len(rest); at += 1 << (n - first) {
				rest[at] = e
			}
		}
	}
	return true
}
