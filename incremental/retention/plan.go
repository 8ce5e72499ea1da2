package retention

import (
	"context"
	"runtime"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// plan takes the lock and finds what is to be removed.
func (p *prune) plan(ctx context.Context) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	// A long history takes much memory, and this may be the second plan.
	p.repo = nil
	p.past = nil
	p.chains = nil
	p.orphans = nil
	p.holds = nil
	p.holes = holes{}
	if p.removal = (removal{place: p.removal.place, log: p.Log}); len(p.digests) > 0 {
		runtime.GC() // the new listings come faster than the collector notices that the old plan is gone
	}
	if p.Brief {
		names, err := repository.ListFiles(ctx, p.removal.place)
		if err != nil || p.nothingIsOld(names) && !p.isKnownDamaged(ctx) {
			return err
		}
		p.Brief = false
	}
	repo, err := p.open(ctx)
	for err == nil {
		if err = p.load(ctx, repo); err != nil {
			return err
		}
		// Such a journal may refer to any blob.
		if err = repository.RefuseLaterJournals(ctx, p.removal.place, p.past.Head.Name); err == nil {
			err = p.judge(ctx)
		}
		switch {
		case err != nil:
		case p.batch == nil && p.nextBatch() != nil:
			p.batch = p.nextBatch()
			repo = p.repo.Unabridged(p.batch...)
			p.repo, p.past, p.chains = nil, nil, nil
		default:
			return p.choose(ctx, &p.removal)
		}
	}
	return err
}

// judge finds out which increments stay.
func (p *prune) judge(ctx context.Context) error {
	standbys, err := p.standbys(ctx)
	if err == nil {
		standbys = p.withoutEnded(ctx, standbys)
		p.damage, err = findDamage(ctx, p.repo.Source(), p.tidy(), p.past, standbys, p.Options)
	}
	if err == nil {
		p.forks, err = p.unexpiredForks(ctx)
	}
	if err == nil {
		err = p.findUnlisted(ctx)
	}
	if err == nil {
		err = p.pinNames(ctx)
	}
	if err == nil {
		p.holes, err = findHoles(ctx, p.repo, p.past, p.Keep, p.site)
	}
	if err == nil {
		p.sizes, err = p.repo.SizesWithoutEntry(ctx, p.chains)
	}
	if err == nil {
		p.readers, err = findReaders(ctx, p.repo.Source(), "")
	}
	if err == nil {
		err = p.decideWithHolds(ctx, standbys)
	}
	if err == nil {
		err = p.refuseRetainedDamage()
	}
	return err
}

// tidy returns the repository if this run may change it.
func (p *prune) tidy() backend.Place {
	if p.DryRun {
		return nil
	}
	return p.removal.place
}

// decideWithHolds decides by the policy alone, and again with the holds on what that lets expire.
func (p *prune) decideWithHolds(ctx context.Context, standbys []repository.StandbyStatus) error {
	if err := p.decide(ctx, nil); err != nil {
		return err
	}

	h := holding{repo: p.repo, now: p.now, bases: p.bases, damage: p.damage, standbys: standbys, readers: p.readers,
		forks: p.forks, objections: p.objections, damagedEntries: p.damagedEntries}
	for i, c := range p.chains {
		d := p.res.Chains[i]
		h.add(c.Increments, holds.Chain{IsExpired: d.Removed > 0, Bytes: p.expiredBytes(c, d), IsNewest: p.isNewest(i),
			IsBroken: len(c.Problems) > 0}, d.Removed < d.Increments)
	}
	for _, o := range p.orphans {
		h.add(o.incs, holds.Chain{IsExpired: o.stays == "", Bytes: o.result(p.now).Stored, IsBroken: true}, false)
	}
	res, err := h.compute(ctx)
	p.holds = res.Holds
	if err != nil || len(res.Reasons) == 0 {
		return err
	}
	return p.decide(ctx, res.Reasons)
}

// expiredBytes returns the size of the increments that a chain loses. Of its deltas, each counts as the average.
func (p *prune) expiredBytes(c repository.Chain, d PrunedChain) int64 {
	if d.Removed == d.Increments {
		return d.Stored
	}
	full := p.sizes[c.Increments[0].File]
	if c.Increments[0].Entry != nil {
		full = c.Increments[0].StoredSize()
	}
	return (d.Stored - full) / int64(max(d.Increments-1, 1)) * int64(d.Removed)
}

// choose finds all that is to be removed.
func (p *prune) choose(ctx context.Context, r *removal) error {
	defer func() { p.res.Freed, p.res.Blobs = r.bytes, r.blobs }()
	if !p.DryRun {
		p.deferBases()
	}
	r.repo, r.past, r.keepBlobs = p.repo, p.past, p.keepsUnlisted()
	for _, c := range p.abridged {
		if !p.DryRun { // only a later round removes anything from it
			c.stay = c.count
		}
		r.abridged = append(r.abridged, c)
	}
	if err := p.collect(ctx, r); err != nil {
		if *r = r.findUnreadable(ctx, p.goes); len(r.unreadable) == 0 {
			return err
		}
		if err := p.collect(ctx, r); err != nil {
			return err
		}
	}
	if p.Quarantine != (Age{}) {
		defer p.spareLeftovers(r, *r)
		return p.expired(ctx, r)
	}
	return nil
}

// collect finds all but what is in quarantine.
func (p *prune) collect(ctx context.Context, r *removal) error {
	p.res.Expired = 0
	if err := p.findStale(ctx, r); err != nil {
		return err
	}
	entries, files := goingUnlogged(ctx, p)
	if err := r.find(ctx, p.goes, append(p.loose(ctx), files...)); err != nil {
		return err
	}
	r.addEntries(entries)
	p.addUnlistedDeltas(ctx, r)
	for i, c := range p.chains {
		for _, inc := range c.Increments[p.keep[i]:] {
			r.bytes += p.sizes[inc.File]
		}
	}
	for _, c := range r.abridged {
		if c.stay == 0 {
			r.bytes += c.stored
		} else if c.loses() {
			incs, err := c.increments(ctx, p.repo, c.Chain)
			if err != nil {
				return err
			}
			for _, inc := range incs[c.stay:] {
				r.bytes += inc.StoredSize()
			}
		}
	}
	if p.Orphans && p.Local != "" && len(p.forks) == 0 { // no list has the blobs of a stale journal
		defer p.spareLeftovers(r, *r)
		return p.unlistedBlobs(ctx, r)
	}
	return nil
}

// understand returns an error when the log cannot be read whole, or when its newest chain cannot be used: the older
// ones may be the last that are good then.
func (p *prune) understand(others []repository.Problem) error {
	past := p.past
	if err := p.findDamagedEntries(); err != nil {
		return err
	}
	if p.inLog = p.newestOfLog(); len(past.Increments) == 0 {
		for _, problem := range others {
			if len(p.chains) > 0 && repository.StampOf(problem.File) > p.chains[len(p.chains)-1].Last().Stamp {
				return fault.New(nil, "the newest chain cannot be used").Because(problem)
			}
		}
		return nil
	}
	newest := past.Increments[len(past.Increments)-1].Entry.Data.Chain
	if p.inLog < 0 || firstEntry(p.chains[p.inLog].Increments).Data.Chain != newest {
		err := error(fault.New(fault.Gap, "the chain is missing"))
		for _, problem := range others { // the file that is missing, and not those behind it
			if fault.Next(problem) != "" {
				err = problem
			}
		}
		return fault.New(nil, "the newest chain cannot be used").Because(err)
	}
	return nil
}

// isKnownDamaged reports whether the pruned copy has a finding about its files. Then their names do not show all its
// chains: of an expired one, only the entries may be left.
func (p *prune) isKnownDamaged(ctx context.Context) bool {
	_, isDamaged := finding.Open(ctx, "", p.removal.place).Get(finding.DamagedRepository)
	return isDamaged
}
