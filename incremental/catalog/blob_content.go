package catalog

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
)

// DescribeBlobs adds to sorted blobs what the repository records of their content: see [BlobSearch.Describe].
func (c *Catalog) DescribeBlobs(ctx context.Context, chain []repository.Increment, blobs []blob.Blob) error {
	read := func(ctx context.Context, lists []repository.Increment, blobs []blob.Blob) error {
		for b, err := range repository.AllBlobs(ctx, c.Source(), lists) {
			if err != nil {
				return err
			}
			i, found := slices.BinarySearchFunc(blobs, b.ID, blob.Blob.Compare)
			if found && blobs[i].State != blob.Stored {
				blobs[i] = b
			}
		}
		return nil
	}
	return c.SearchBlobs(chain, read).Describe(ctx, blobs)
}

// ListReader replaces each of the sorted blobs that is not blob.Stored by its line in the lists of some increments, if
// they have one.
type ListReader func(ctx context.Context, lists []repository.Increment, blobs []blob.Blob) error

// BlobSearch determines which blob lists must be read for the size and the hash of a blob. Several goroutines may use
// it, if nothing else uses its catalog.
type BlobSearch struct {
	stamp repository.Stamp // of the own chain
	own   blobLists
	read  ListReader

	mu      sync.Mutex // guards the catalog
	catalog *Catalog
}

// SearchBlobs returns a search for the blobs of a Data.fs that belongs to a chain.
func (c *Catalog) SearchBlobs(chain []repository.Increment, read ListReader) *BlobSearch {
	return &BlobSearch{stamp: chain[0].Stamp, own: listsOf(chain), read: read, catalog: c}
}

// Glance reads only the lists of the increments that contain the transactions of the blobs. That suffices unless a
// blob was backed up later than its transaction. The state of a blob that those lists do not have is left as it is.
func (s *BlobSearch) Glance(ctx context.Context, blobs []blob.Blob) error {
	return s.read(ctx, s.own.containing(blobs), blobs)
}

// Describe is Glance, and continues while the content of a blob is unknown: with the later lists of the chain, then
// with the later chains, then with the earlier ones. The state of a blob that no list has is blob.Elsewhere.
func (s *BlobSearch) Describe(ctx context.Context, blobs []blob.Blob) error {
	for i := range blobs {
		blobs[i].State = blob.Elsewhere
	}
	if err := s.inChain(ctx, s.own, blobs); err != nil {
		return err
	}
	if !slices.ContainsFunc(blobs, func(b blob.Blob) bool { return b.State != blob.Stored }) {
		return nil
	}

	for _, chain := range s.otherChains() {
		if !slices.ContainsFunc(blobs, listsOf(chain.Increments).mayDescribe) {
			continue
		}
		whole, err := s.whole(ctx, chain)
		if err != nil {
			return err
		}
		if err := s.inChain(ctx, listsOf(whole.Increments), blobs); err != nil {
			return err
		}
	}
	return nil
}

// inChain reads the lists of the increments that contain the blobs, and all later ones if a blob stays unknown.
func (s *BlobSearch) inChain(ctx context.Context, chain blobLists, blobs []blob.Blob) error {
	containing := chain.containing(blobs)
	if err := s.read(ctx, containing, blobs); err != nil {
		return err
	}

	first := len(chain)
	for _, b := range blobs {
		if b.State != blob.Stored {
			first = min(first, chain.find(b.TID))
		}
	}
	isRead := map[string]bool{}
	for _, inc := range containing {
		isRead[inc.File] = true
	}
	later := slices.DeleteFunc(slices.Clone(chain[first:]), func(inc repository.Increment) bool {
		return isRead[inc.File] || !hasList(inc)
	})
	return s.read(ctx, later, blobs)
}

// otherChains returns the chains after the own one, then those before it, the nearest first.
func (s *BlobSearch) otherChains() []repository.Chain {
	s.mu.Lock()
	defer s.mu.Unlock()
	chains := slices.Clone(s.catalog.Chains)
	own := slices.IndexFunc(chains, func(c repository.Chain) bool { return c.Stamp == s.stamp })
	if own < 0 {
		return chains
	}

	slices.Reverse(chains[:own])
	return slices.Concat(chains[own+1:], chains[:own])
}

func (s *BlobSearch) whole(ctx context.Context, chain repository.Chain) (repository.Chain, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.catalog.Whole(ctx, chain)
}

// blobLists are the increments of a chain that can have a blob list, in their order: repozo writes none.
type blobLists []repository.Increment

func listsOf(chain []repository.Increment) blobLists {
	return slices.DeleteFunc(slices.Clone(chain), func(inc repository.Increment) bool {
		return inc.Entry == nil && !IsJournal(inc)
	})
}

// lastListed returns the last transaction whose blobs an increment can list.
func lastListed(inc repository.Increment) filestorage.TID {
	if IsJournal(inc) {
		return ^filestorage.TID(0)
	}
	return inc.Entry.Data.LastTID
}

// find returns the index of the first increment that can list the blobs of a transaction, or the length.
func (l blobLists) find(tid filestorage.TID) int {
	i, _ := slices.BinarySearchFunc(l, tid, func(inc repository.Increment, tid filestorage.TID) int {
		return cmp.Compare(lastListed(inc), tid)
	})
	return i
}

// mayDescribe reports whether the content of a blob is unknown, and the chain reaches its transaction.
func (l blobLists) mayDescribe(b blob.Blob) bool {
	return b.State != blob.Stored && l.find(b.TID) < len(l)
}

// containing returns the increments with a list that contain the transaction of a blob whose content is unknown.
func (l blobLists) containing(blobs []blob.Blob) (found []repository.Increment) {
	contains := make([]bool, len(l)+1)
	for _, b := range blobs {
		if b.State != blob.Stored {
			contains[l.find(b.TID)] = true
		}
	}

	for i, inc := range l {
		if contains[i] && hasList(inc) {
			found = append(found, inc)
		}
	}
	return found
}

func hasList(inc repository.Increment) bool {
	count, _ := inc.BlobCount()
	return count > 0
}
