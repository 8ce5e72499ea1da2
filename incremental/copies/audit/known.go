package audit

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// This file gathers the facts for package placement. None of them costs a request to another host.

// Records is what the master's repository shows of all copies besides one.
type Records struct {
	auditstate.Of
	Others []string // the names of the targets; that of the copy may be among them
}

// Known leaves out what cannot be read; the audits of those copies report that.
func (r Records) Known(ctx context.Context) (known placement.Known) {
	known.Names, _ = repository.ReadNames(ctx, r.Repository) // it has those of all copies
	if own := r.Repository.String(); r.Copy != own {
		if c, err := catalog.Open(ctx, r.Repository); err == nil {
			known.Chains = stockOf(c, nil).Chains
		}
	}
	for _, name := range r.Others {
		if name != r.Copy {
			known.Chains = append(known.Chains, recordedChains(ctx, r.Repository, name)...)
		}
	}
	return known
}

func recordedChains(ctx context.Context, repo backend.Dir, name string) []placement.Chain {
	reaches, _ := auditstate.Of{Repository: repo, Copy: name}.Reaches(ctx) // its audit reports the error
	return auditstate.ChainsOf(reaches)
}

// records returns those about the copy and its donors.
func (sc *scope) records() Records {
	r := Records{Of: sc.of}
	for _, c := range sc.donors(false) {
		if !c.IsOwn {
			r.Others = append(r.Others, c.Place.String())
		}
	}
	return r
}

// noteExpired records entries that the copy is not to be sent. After a failure, a later round judges them again.
func (sc *scope) noteExpired(ctx context.Context, entries []history.Range) {
	if len(entries) > 0 {
		_ = sc.of.NoteExpired(ctx, entries, sc.records().Known(ctx).Chains)
	}
}

// stockOf returns the chains of a catalog, without those of which repozo -k has left only the entries.
func stockOf(c *catalog.Catalog, policy placement.Policy) placement.Copy {
	stock := placement.Of(c.Repo, c.Past, policy)
	for _, incs := range repository.ByChain(c.Past.Increments) {
		if isKilled(c.Repo, incs) {
			isIt := func(chain placement.Chain) bool { return chain.Stamp == incs[0].Stamp }
			stock.Chains = slices.DeleteFunc(stock.Chains, isIt)
		}
	}
	return stock
}

// stock is stockOf for the copy itself, with all that is given up there and nothing that is only skipped.
func (sc *scope) stock(ctx context.Context, c *catalog.Catalog, policy placement.Policy) placement.Copy {
	stock := stockOf(c, policy)
	if sc.Dir != "" { // only a repository has skipped entries, and that is on this host
		if givenUp, err := repository.GivenUpRanges(ctx, sc.Place, c.Past.Listing); err == nil {
			stock.GivenUp = givenUp
		}
	}
	stock.GivenUp = repository.JoinRanges(stock.GivenUp, sc.of.Expired(ctx))
	return stock
}

// recordedStock returns what this host has last known of a target, without asking it. Only an audit shows where a
// target begins.
func (sc *scope) recordedStock(ctx context.Context) placement.Copy {
	head := hints.OfTarget(ctx, sc.Repository, sc.of.Copy).Log.Head.Name
	stock := placement.Copy{Chains: reaching(recordedChains(ctx, sc.Repository, sc.of.Copy), head)}
	stock.GivenUp = repository.JoinRanges(sc.of.Expired(ctx))
	if sc.of.Read(ctx, auditstate.Present).Since.IsZero() {
		stock.From = placement.Beginning
	}
	return stock
}

// expired returns those of the missing chains that a prune of the copy would have removed by now.
func (sc *scope) expired(ctx context.Context, c *catalog.Catalog, missing []auditstate.Reach) []auditstate.Reach {
	if len(missing) == 0 || sc.Policies == nil || sc.Policies().OfPrune == nil {
		return nil
	}
	names, err := repository.ReadNames(ctx, sc.Repository)
	if err != nil || slices.ContainsFunc(names, func(n repository.NamedMoment) bool { return n.Chain == "" }) {
		return nil // any chain may have a name
	}
	chains := auditstate.ChainsOf(missing)
	for i, was := range missing {
		if was.Chain == (history.Name{}) { // release 1.0 has recorded only its stamp
			chains[i].Unlisted = 1
		}
	}

	stock := stockOf(c, sc.Policies().OfPrune)
	had := slices.Concat(stock.Chains, chains)
	all := append(chains, sc.records().Known(ctx).Chains...)
	// A prune counts the pauses between the chains of its own copy. Those of other copies can only keep a chain.
	own := slices.DeleteFunc(slices.Clone(all), func(known placement.Chain) bool {
		return !slices.ContainsFunc(had, func(c placement.Chain) bool { return c.Stamp == known.Stamp })
	})

	isKept := map[repository.Stamp]bool{}
	for _, view := range [][]placement.Chain{own, all} {
		for _, v := range placement.Decide(stock, placement.Known{Chains: view, Names: names}) {
			isKept[v.Stamp] = isKept[v.Stamp] || v.Retention != placement.Expired
		}
	}
	return slices.DeleteFunc(slices.Clone(missing), func(was auditstate.Reach) bool { return isKept[was.Stamp] })
}
