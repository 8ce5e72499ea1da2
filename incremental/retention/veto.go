package retention

import (
	"context"
	"hash/maphash"
	"log/slog"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Veto returns why another copy may need some of the files that are about to be removed, or nil. goes selects their
// names, and rarely another one. last is the newest of their entries; zero: there is none.
type Veto func(ctx context.Context, goes func(name string) bool, last history.Name) error

// ask returns the result of a veto on this removal. There may be millions of names, so it holds only their hashes.
func (r *removal) ask(ctx context.Context, veto Veto) (objection, err error) {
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
	objection = veto(ctx, func(name string) bool {
		_, goes := slices.BinarySearch(hashes, maphash.String(seed, name))
		return goes
	}, last)
	if objection != nil && ctx.Err() == nil {
		warnOfVeto(r.log, r.place, objection)
	}
	return objection, ctx.Err()
}

func warnOfVeto(log *slog.Logger, place backend.Source, objection error) {
	log.Warn("expired backups are kept, because another copy may need them", "repository", place, "err", objection,
		"next", fault.Stepf("%s\n"+giveUp, fault.NextStep(objection)))
}

// callOff ends a run after a veto: neither this round nor a later one removes anything.
func (p *prune) callOff() {
	for _, c := range p.res.Chains {
		if c.Removed > 0 {
			p.vetoed = append(p.vetoed, c.Chain)
		}
	}
	p.removal, p.batch = removal{place: p.removal.place, log: p.Log}, nil
	p.res.Freed, p.res.Blobs, p.res.Expired = 0, 0, 0
}

// retain corrects the result for the chains that a veto has saved.
func (r *Result) retain(vetoed []repository.Stamp) {
	for i, c := range r.Chains {
		if c.Removed > 0 && slices.Contains(vetoed, c.Chain) {
			r.Chains[i].Removed, r.Chains[i].Reasons = 0, append(c.Reasons, "another copy")
		}
	}
}
