package inventory

import (
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// itemKey is one object in all files of a search. Its generation counts the other objects with its oid that the search
// has met before.
type itemKey struct {
	oid        filestorage.OID
	generation int
}

// knownItem is what a search remembers of an item.
type knownItem struct {
	graph.Identity      // in the last file that had it
	isPresent      bool // a container has it in the first file
}

// knownItems are the items that a search has met, in 24 bytes each. Several goroutines may use them.
type knownItems struct {
	mu          sync.RWMutex
	generations []generation
}

// generation has two numbers for each item: its first record, and its traits.
type generation struct{ firsts, traits filestorage.Index }

// The bits of the traits. The checksum of the UID is in the lowest 32.
const (
	classShift  = 32
	creationBit = 1 << 48
	presentBit  = 1 << 49
)

// get returns false if no item has the key.
func (all *knownItems) get(key itemKey) (_ knownItem, ok bool) {
	all.mu.RLock()
	defer all.mu.RUnlock()
	if key.generation == len(all.generations) {
		return knownItem{}, false
	}

	g := &all.generations[key.generation]
	traits, ok := g.traits.Get(key.oid)
	first, _ := g.firsts.Get(key.oid)
	id := graph.Identity{First: filestorage.TID(first), IsCreation: traits&creationBit != 0, UID: uint32(traits),
		Class: uint16(traits >> classShift)}
	return knownItem{Identity: id, isPresent: traits&presentBit != 0}, ok
}

func (all *knownItems) set(key itemKey, item knownItem) {
	traits := int64(item.UID) | int64(item.Class)<<classShift
	if item.IsCreation {
		traits |= creationBit
	}
	if item.isPresent {
		traits |= presentBit
	}

	all.mu.Lock()
	defer all.mu.Unlock()
	if key.generation == len(all.generations) {
		all.generations = append(all.generations, generation{})
	}
	g := &all.generations[key.generation]
	g.traits.Set(key.oid, traits)
	if item.First != 0 {
		g.firsts.Set(key.oid, int64(item.First))
	}
}

// recognize returns the key of an item of the file that is being read. ok is false if the item is not known; the key
// is free then. isGarbage reports that no container has the item at the end of the file.
func (w *removalWalk) recognize(v graph.View, x graph.Value, isGarbage bool) (key itemKey, _ knownItem, ok bool) {
	for key.oid = x.Record().OID; ; key.generation++ {
		item, ok := w.known.get(key)
		if !ok || w.round == 1 {
			return key, item, ok
		}

		likeness, own := v.Compare(x, item.Identity)
		if likeness == graph.Other || likeness == graph.Alike && isGarbage {
			continue
		}
		if own != item.Identity { // the next file is nearer to this one
			item.Identity = own
			w.known.set(key, item)
		}
		return key, item, true
	}
}

// remember makes an item known. Its identity costs reads, and only another file needs it.
func (w *removalWalk) remember(key itemKey, v graph.View, x graph.Value, isPresent bool) {
	item := knownItem{isPresent: isPresent}
	if w.round > 1 || w.mayGoOn {
		item.Identity = v.Identity(x)
	}
	w.known.set(key, item)
}
