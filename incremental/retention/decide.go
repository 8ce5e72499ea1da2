package retention

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// newestOfLog returns the index of the newest chain that the log names, -1 for none.
func (p *prune) newestOfLog() int {
	for i, c := range slices.Backward(p.chains) {
		if firstEntry(c.Increments) != nil {
			return i
		}
	}
	return -1
}

// firstEntry returns the first entry of some increments, nil when repozo alone has written them.
func firstEntry(incs []repository.Increment) *history.Record {
	for _, inc := range incs {
		if inc.Entry != nil {
			return inc.Entry
		}
	}
	return nil
}

// isNewest reports whether a chain is the newest one for some reader: for a recovery, for a standby, which follows the
// log, or for the real repozo, which goes by the stamps up to its clock.
func (p *prune) isNewest(i int) bool {
	if p.decisive[p.chains[i].Stamp] || i == p.inLog || i == len(p.chains)-1 {
		return true
	}
	return !p.isUnplaced(momentOf(p.chains[i].Increments[0])) && p.isUnplaced(momentOf(p.chains[i+1].Increments[0]))
}

// decide fills keep, orphans and the result. held has the reasons of the holds, by chain.
func (p *prune) decide(ctx context.Context, held map[repository.Stamp][]string) error {
	p.keep = make([]int, len(p.chains))
	p.abridged = nil
	p.res.Chains = []PrunedChain{}
	if err := p.findOrphans(ctx, held); err != nil {
		return err
	}
	kept, needs := p.kept(), p.neededByOrphans()
	isIncomplete := p.holes.incomplete(p.named)
	var good history.Name // the oldest chain with good records of a damaged one that stays; zero: there is none
	for i, c := range slices.Backward(p.chains) {
		digest := p.digestOf(c)
		count := digest.count
		d := PrunedChain{Chain: c.Stamp, First: c.Increments[0].Made(p.now), Last: c.Last().Made(p.now),
			Increments: count, Stored: digest.stored, Reasons: []string{}}
		because := func(reason string, increments int) {
			if !slices.Contains(d.Reasons, reason) {
				d.Reasons = append(d.Reasons, reason)
			}
			p.keep[i] = max(p.keep[i], increments)
		}
		cuts := func() bool { return p.keep[i] == 0 || p.CutChains && p.keep[i] < count }
		if p.isNewest(i) {
			because("newest", count)
		}
		if p.Keep == (Keep{}) {
			because("all", count)
		}
		// A full backup that has lost its entry is judged with its deltas. Alone, it would seem to precede a pause.
		goesWithDeltas := slices.ContainsFunc(p.orphans, func(o orphans) bool {
			return o.expiredFull == c.Stamp && o.stays == "" && count == 1
		})
		for n := count; n > 0 && !goesWithDeltas; n-- {
			for _, word := range kept[i][n-1].names() {
				because(word, n)
			}
		}
		for _, pin := range p.pins {
			if pin.chain == c.Stamp {
				because(pin.reason(), pin.increments)
			}
		}
		if isIncomplete[c.Stamp] && cuts() {
			because("beginning of a retained chain", count)
		}
		for _, o := range p.orphans {
			if o.stays != "" && o.of == c.Stamp {
				because(o.stays, count)
			}
		}
		for _, reason := range held[c.Stamp] {
			because(reason, count)
		}
		first := firstEntry(c.Increments)
		if good != (history.Name{}) && (good.Number == 0 || first != nil && first.Compare(good) >= 0) {
			because("good records of a damaged chain", count)
		}
		if patch := needs[c.Stamp]; patch != "" {
			because(baseReason(patch), count)
		}
		if file := p.unlisted[c.Stamp]; file != "" && cuts() {
			because("unlisted "+file, count)
		}
		older, isDamaged := c.Increments[0].GoodChain()
		if isDamaged && p.keep[i] > 0 && (good == history.Name{} || older.Compare(good) < 0) {
			good = older
		}
		if p.keep[i] > 0 {
			needs.Add(p.bases, c.Stamp)
		}
		if p.keep[i] > 0 && !p.CutChains {
			p.keep[i] = count
		}
		if d.Removed = count - p.keep[i]; p.repo.IsAbridged(c.Stamp) {
			p.abridged, p.keep[i] = append(p.abridged, abridged{c, digest, p.keep[i]}), len(c.Increments)
		}
		p.res.Chains = append(p.res.Chains, d)
	}
	p.needs = needs
	slices.Reverse(p.res.Chains)
	slices.Reverse(p.abridged)
	for _, o := range p.orphans {
		p.res.Chains = append(p.res.Chains, o.result(p.now))
	}
	return nil
}

// cuts reports whether a chain loses an increment, unless a further reason retains it.
func (p *prune) cuts(i int) bool {
	return p.keep[i] == 0 || p.CutChains && p.keep[i] < len(p.chains[i].Increments)
}

// standbys returns the standbys that follow the repository and have applied something.
func (p *prune) standbys(ctx context.Context) (all []repository.StandbyStatus, err error) {
	if p.IgnoreStandbys {
		return nil, nil
	}
	statuses, problems, err := repository.ReadStandbyStatuses(ctx, p.repo.Source())
	if err == nil && len(problems) > 0 {
		err = problems[0]
	}
	if err != nil {
		return nil, fault.New(nil, "cannot read the positions of the standbys").Because(err).
			Keeping("nothing was removed").
			Remedy("%s\nto prune even the increments that a standby still needs, give --ignore-standbys",
				fault.UnlessLater(err, cmp.Or(fault.NextStep(err), fault.Text("make that status readable"))))
	}
	for _, s := range statuses {
		if s.IsStandby() && s.Entry != (history.Ref{}) {
			all = append(all, s)
		}
	}
	return all, nil
}

// goes reports whether an entry is to be removed: it belongs to what goes of a chain, or stands behind that, such as
// the entry of an offer or of a stale increment, and before the next chain.
func (p *prune) goes(name history.Name) bool {
	if p.quarantined[name] {
		return false
	}
	for _, o := range p.orphans {
		if o.has(name) {
			return o.stays == ""
		}
	}
	for i, c := range slices.Backward(p.chains) {
		if first := firstEntry(c.Increments); first == nil || name.Compare(first.Name) < 0 {
			continue
		}
		if p.keep[i] == 0 {
			return true
		}
		if p.keep[i] == len(c.Increments) {
			return false
		}
		next := firstEntry(c.Increments[p.keep[i]:])
		return next != nil && name.Compare(next.Name) >= 0
	}
	return slices.Contains(p.damagedEntries, name) // before every chain
}

// loose returns the files of the increments that go and have no entry: repozo made them.
func (p *prune) loose(ctx context.Context) (files []string) {
	add := func(file string) { files = append(files, p.withIndex(file)...) }
	for i, c := range p.chains {
		going := c.Increments[p.keep[i]:]
		for _, inc := range going {
			if inc.Entry == nil {
				add(inc.File)
			}
		}
		if len(going) == 0 {
			continue
		}
		lines, _, _ := p.repo.Dat(ctx, c.Stamp) // its error is among the chain's problems
		for _, l := range lines {               // a delta of no bytes is no increment, but has a file
			if l.Start == l.End && l.Start > going[0].Start && p.repo.Has(l.File) &&
				repository.IsKnownName(l.File) && !p.past.Mentions(l.File) {
				add(l.File)
			}
		}
		if p.keep[i] == 0 && p.repo.Has(string(c.Stamp)+layout.DatExt) {
			files = append(files, string(c.Stamp)+layout.DatExt)
		}
	}
	return files
}

// withIndex returns a data file, and its index if it has one.
func (p *prune) withIndex(file string) []string {
	if index := string(repository.StampOf(file)) + layout.IndexExt; p.repo.Has(index) {
		return []string{file, index}
	}
	return []string{file}
}

// keepsUnlisted reports whether an increment stays that has no list, so that it may name any blob: repozo made it, or
// others have removed the list.
func (p *prune) keepsUnlisted() bool {
	lost := func(inc repository.Increment) bool {
		list := inc.Entry.Data.Blobs
		return list != nil && !p.repo.Has(list.File)
	}
	for _, o := range p.orphans {
		if o.stays != "" && slices.ContainsFunc(o.incs, lost) {
			return true
		}
	}
	for i, c := range p.chains {
		if slices.ContainsFunc(c.Increments[:p.keep[i]], func(inc repository.Increment) bool {
			return inc.Entry == nil || lost(inc)
		}) {
			return true
		}
	}
	return p.hidesIncrements
}
