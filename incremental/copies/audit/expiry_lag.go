package audit

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/history"
)

// lags returns an objection for each chain that goes, and of which the copy misses a part. stock is what it has. why
// is the warning, or nil.
func (sc *scope) lags(ctx context.Context, e Expiry, stock placement.Copy, why error) error {
	if sc.Policies != nil {
		stock.Policy = sc.Policies().OfShip
	}
	retainsAll := e.IsRetained || e.IsOfShipment && sc.Policies != nil
	if stock.Policy == nil && !retainsAll { // its policy is not known
		return nil
	}
	if stock.From == (history.Name{}) {
		stock.From = sc.of.OwedFrom(ctx, stock.Policy != nil)
	}
	lag := holds.Cause{Kind: holds.Lag, Reason: holds.AnotherCopy, Subject: sc.Place.String()}
	chains, err := e.chains(ctx, sc)
	if err != nil { // it may need any of them
		return &holds.Objection{Err: why, Cause: lag}
	}
	known := sc.records().Known(ctx)
	known.Chains = append(known.Chains, chains...)

	var objections []error
	for _, v := range placement.Decide(stock, known) {
		i := slices.IndexFunc(chains, func(c placement.Chain) bool { return c.Full == v.Full })
		if i < 0 || !v.IsMissed() || chains[i].Last.Compare(v.Has) <= 0 || !e.Goes(chains[i].Last.Path()) {
			continue
		}
		// What --cut-chains removes has no recovery point that the same policy retains.
		if e.Goes(v.Full.Path()) || e.IsRetained || stock.Policy == nil {
			lag.Chain = chains[i].Stamp
			objections = append(objections, &holds.Objection{Err: why, Cause: lag})
		}
	}
	return errors.Join(objections...)
}

// chains returns those of the pruned copy. For one on another host, the records of a complete audit save the requests.
func (e Expiry) chains(ctx context.Context, sc *scope) ([]placement.Chain, error) {
	of := auditstate.Of{Repository: sc.Repository, Copy: e.From.String()}
	if record := of.Read(ctx, auditstate.Present); !heal.IsLocal(e.From) && sc.now.Sub(record.Since) < 2*Period {
		reaches, err := of.Reaches(ctx)
		return auditstate.ChainsOf(reaches), err
	}
	c, err := catalog.Open(ctx, e.From)
	if err != nil {
		return nil, err
	}
	return stockOf(c, nil).Chains, nil
}

// unmountedStock returns what the disk has that belongs at a missing mount point.
func unmountedStock(ctx context.Context, of auditstate.Of) placement.Copy {
	disk := of.Unmounted(ctx)
	return placement.Copy{Chains: reaching(auditstate.ChainsOf(disk.Chains), disk.Head.Name)}
}

// reaching extends the last of some recorded chains to the end of the log. No record is made of each delta.
func reaching(chains []placement.Chain, head history.Name) []placement.Chain {
	if n := len(chains) - 1; n >= 0 && chains[n].Last.Compare(head) < 0 {
		chains[n] = placement.Spanning(chains[n].Stamp, chains[n].Full, head)
	}
	return chains
}
