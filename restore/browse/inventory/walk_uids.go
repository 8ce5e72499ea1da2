package inventory

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"

	"zodbrepl/filestorage"
)

// presentUIDs are the UIDs of the items at the moment of a request, in 16 bytes each. An item that was imported or
// restored has its UID again, but another oid.
type presentUIDs struct {
	mu       sync.Mutex
	all      []presentUID
	isSorted bool
}

type presentUID struct {
	hash uint64
	oid  filestorage.OID
}

var uidSeed = maphash.MakeSeed()

// add may be called by several goroutines.
func (p *presentUIDs) add(uid string, oid filestorage.OID) {
	if uid == "" {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, presentUID{maphash.String(uidSeed, uid), oid})
	p.isSorted = false
}

// holder returns the item that has a UID.
func (p *presentUIDs) holder(uid string) (_ filestorage.OID, ok bool) {
	if uid == "" {
		return 0, false
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	byHash := func(a, b presentUID) int { return cmp.Compare(a.hash, b.hash) }
	if !p.isSorted {
		slices.SortFunc(p.all, byHash)
		p.isSorted = true
	}

	i, ok := slices.BinarySearchFunc(p.all, presentUID{hash: maphash.String(uidSeed, uid)}, byHash)
	if !ok {
		return 0, false
	}
	return p.all[i].oid, true
}
