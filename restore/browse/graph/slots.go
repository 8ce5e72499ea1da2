package graph

import (
	"math/bits"
	"slices"

	"zodbrepl/filestorage"
)

// Slot is the number of an object in a Map, from 1 on, so that a slice can have a value for each.
type Slot uint32

// slots numbers the objects of an index in the order of their oids. It takes 20 bytes for each block of 64 oids that
// has any.
type slots struct {
	blocks []uint64 // sorted: oid / 64
	used   []uint64 // a bit for each oid of the block
	first  []Slot
}

func newSlots(index *filestorage.Index) (s slots) {
	next := Slot(1)
	for oid := range index.All() {
		if n := len(s.blocks); n == 0 || s.blocks[n-1] != uint64(oid/64) {
			s.blocks, s.used, s.first = append(s.blocks, uint64(oid/64)), append(s.used, 0), append(s.first, next)
		}
		s.used[len(s.used)-1] |= 1 << (oid % 64)
		next++
	}
	return s
}

// Slot returns 0 for an object that the file does not have.
func (s *slots) Slot(oid filestorage.OID) Slot {
	i := int(min(uint64(oid/64), uint64(len(s.blocks)))) // unless a pack has emptied a block before it
	if i == len(s.blocks) || s.blocks[i] != uint64(oid/64) {
		var ok bool
		if i, ok = slices.BinarySearch(s.blocks, uint64(oid/64)); !ok {
			return 0
		}
	}
	if bit := uint64(1) << (oid % 64); s.used[i]&bit != 0 {
		return s.first[i] + Slot(bits.OnesCount64(s.used[i]&(bit-1)))
	}
	return 0
}

// OID is the reverse of Slot.
func (s *slots) OID(slot Slot) filestorage.OID {
	i, _ := slices.BinarySearch(s.first, slot+1)
	used := s.used[i-1]
	for range slot - s.first[i-1] {
		used &= used - 1
	}
	return filestorage.OID(s.blocks[i-1]*64 + uint64(bits.TrailingZeros64(used)))
}
