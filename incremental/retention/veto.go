package retention

import (
	"context"
	"hash/maphash"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/history"
)

// Veto returns why another copy may need some of the files that are about to be removed, or nil. goes selects their
// names, and rarely another one. last is the newest of their entries; zero: there is none. After an error, no further
// chain is removed.
type Veto func(ctx context.Context, goes func(name string) bool, last history.Name) error

// ask returns the objections to this removal. There may be millions of names, so it holds only their hashes.
func (r *removal) ask(ctx context.Context, veto Veto) ([]holds.Objection, error) {
	if veto == nil {
		return nil, nil
	}
	var hashes []uint64
	var last history.Name
	seed := maphash.MakeSeed()
	add := func(name string) { hashes = append(hashes, maphash.String(seed, name)) }
	data, lists := r.files()
	for _, name := range slices.Concat(data, lists, r.others) {
		add(name)
	}
	for _, last = range r.names {
		add(last.Path())
	}
	for b, err := range r.onlyTheirs(ctx) {
		if err != nil {
			return nil, err
		}
		add(blob.Store.Path(b.OID, b.TID))
	}
	slices.Sort(hashes)
	err := veto(ctx, func(name string) bool {
		_, goes := slices.BinarySearch(hashes, maphash.String(seed, name))
		return goes
	}, last)
	return holds.ObjectionsIn(err), ctx.Err()
}
