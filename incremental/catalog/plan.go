package catalog

import (
	"context"
	"errors"
	"path"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Request is the recovery point of a Plan.
type Request struct {
	At Moment
	// Until replaces At when it is set: whole increments up to this stamp are taken, like repozo's -D.
	Until repository.Stamp
	// Output are the arguments of a suggested repozo -R from -o on; nil: a placeholder.
	Output []any
}

// Plan is what a recovery reads.
type Plan struct {
	*Catalog
	Request
	Chain      []repository.Increment // that has the recovery point, whole
	Increments []repository.Increment // its beginning, up to the recovery point
	End        int64                  // the position after all that is backed up; 0: not in Chain, or unknown
	// Ended is the last transaction of the chain before, if the full backup of this one is later than the moment. If
	// the recovery ends before it, Data.fs was replaced or packed in between.
	Ended filestorage.TID
	// Unproven reports that only the recovery shows whether an exact moment is there.
	Unproven bool
}

// Plan finds a recovery point. The error matches ErrMomentMissing if the repository does not have it, or not whole.
func (c *Catalog) Plan(ctx context.Context, r Request) (*Plan, error) {
	if err := c.Usable(); err != nil {
		return nil, err
	}
	// Only Locate asks a sealed repository for its newest moment.
	if err := c.journal; err != nil && !(r.At.TID == 0 && errors.Is(err, backend.ErrSealed)) &&
		(r.At.TID == 0 || r.At.TID > c.Newest().Last().Entry.Data.LastTID) {
		return nil, err
	}
	p := &Plan{Catalog: c, Request: r}
	chain, err := p.chooseWhole(ctx)
	if err != nil {
		return nil, err
	}
	p.Chain = chain.Increments
	for i, inc := range p.Chain {
		if p.Until != "" && (inc.Stamp > p.Until || inc.Stamp == "") || p.beginsAfter(p.Chain[i:]) {
			break
		}
		p.Increments = p.Chain[:i+1]
	}
	if len(p.Increments) == 0 {
		return nil, fault.New(ErrMomentMissing, "%s has no increment for %s", c.Source(), p.At.asGiven()).
			Keeping("nothing was written")
	}
	missing := c.brokenAfter(chain)
	if p.IsNewest() {
		if p.Until == "" { // a date selects no journal
			lost, err := repository.JournalProblems(ctx, c.Source(), c.Past.Head)
			if missing = slices.Insert(missing, len(chain.Problems), lost...); err != nil {
				return nil, err
			}
		}
		if missing = append(missing, c.Past.Hidden(c.Chains)...); len(missing) == 0 {
			p.End = chain.End()
		}
	}
	if err = p.reaches(ctx, chain, missing); err == nil && p.At.Exact {
		err = p.findExact(ctx)
	}
	return p, err
}

// IsNewest reports whether the plan reads the newest chain. The next prune may remove any other.
func (p *Plan) IsNewest() bool { return p.Chain[0].Stamp == p.Newest().Stamp }

// Later returns the chains after that of the plan.
func (p *Plan) Later() []repository.Chain {
	isOwn := func(c repository.Chain) bool { return c.Stamp == p.Chain[0].Stamp }
	return p.Chains[1+slices.IndexFunc(p.Chains, isOwn):]
}

// chooseWhole returns the chain of the recovery point. It chooses again if an abridged one proves to have a gap.
func (p *Plan) chooseWhole(ctx context.Context) (chain repository.Chain, err error) {
	for {
		if p.Ended = 0; p.Until != "" {
			chain, err = p.chooseStamp()
		} else {
			chain, err = p.chooseTransaction(ctx)
		}
		if err != nil {
			return chain, err
		}
		whole, err := p.Whole(ctx, chain)
		if err != nil || whole.End() == chain.End() {
			return whole, err
		}
	}
}

// brokenAfter returns the faults of a chain, and those of the other files that belong to the history after it. An
// entry that cannot be read has no stamp, and may be stale.
func (c *Catalog) brokenAfter(chain repository.Chain) []repository.Problem {
	broken, last := slices.Clone(chain.Problems), chain.Last()
	for _, p := range c.Others {
		isAfter := repository.StampOf(p.File) > last.Stamp
		if name, err := history.ParseName(path.Base(p.File)); err == nil && last.Entry != nil {
			stale := !c.Past.Timeline.Has(name) && name.Compare(c.Past.Head.Name) < 0
			isAfter = !stale && name.Compare(last.Entry.Name) > 0
		}
		if isAfter {
			broken = append(broken, p)
		}
	}
	return broken
}

// reaches returns an error when increments before the moment are missing or unusable.
func (p *Plan) reaches(ctx context.Context, c repository.Chain, missing []repository.Problem) error {
	// A date selects no journal, so one after the increments does not show that none is missing.
	if n := len(p.Increments); n < len(c.Increments) && (p.Until == "" || c.Increments[n].Stamp != "") {
		return nil // the chain continues beyond the moment
	}
	if last := c.Last().Entry; len(missing) > 0 && last != nil && p.At.TID != 0 {
		next, err := p.Repo.Log().Read(ctx, last.Name.Next())
		if err == nil && next.Kind == history.Delta && *next.Previous == last.Ref() && p.At.TID < next.Data.FirstTID {
			return nil // only the file is missing, and it begins after the moment
		}
	}
	for _, problem := range missing {
		if p.Until != "" && repository.StampOf(problem.File) > p.Until {
			continue
		}
		if p.At.TID != 0 {
			if s, err := p.Survey(ctx, c.Increments); err == nil && s.Last >= p.At.TID {
				return nil
			}
		}
		e := fault.New(ErrMomentMissing, "the chain %s %s after position %d", c.Stamp, problem.Effect(), c.End()).
			Because(problem).
			Keeping("nothing was written")
		restore := fault.UnlessLater(problem, fault.FromCopy(p.Source().String()))
		// No date ends before an entry or a journal, which have no stamp.
		if last := c.Last(); last.Entry != nil || last.Stamp == "" || repository.StampOf(problem.File) == "" {
			whole, err := p.SpanOf(ctx, last)
			if err != nil {
				return err
			}
			return e.Remedy("%s\notherwise use the last recovery point before the gap, without the later "+
				"transactions: --at %s", restore, withTime(whole.Last))
		}
		return e.Remedy("%s\notherwise recover the last backup before the gap, without the later transactions: %s",
			restore, p.repozoUntil(c.Last().Stamp))
	}
	return nil
}

// repozoUntil returns the command that makes the recovery from the whole increments up to a stamp.
func (p *Plan) repozoUntil(stamp repository.Stamp) fault.Command {
	command := fault.Run("repozo", "-R", "-D", stamp, "-r", p.Source(), "-o")
	if p.Output == nil {
		return command.With("FILE")
	}
	return command.With(p.Output...)
}

// chooseStamp returns the chain of the newest full that is not newer than Until, like repozo.
func (p *Plan) chooseStamp() (repository.Chain, error) {
	for _, c := range slices.Backward(p.Chains) {
		if c.Stamp <= p.Until {
			return c, nil
		}
	}
	return repository.Chain{}, fault.New(fault.Gap, "no files in repository before %s", p.Until).
		Keeping("nothing was written")
}

// chooseMoment returns the chain that holds the moment as it was: the first of the log that reaches it, else one that
// repozo wrote. A later chain may hold it as well, but packed, or without what a recovery of the master has undone. A
// chain does not hold a moment that a pack removed from it. It sets Ended.
func (p *Plan) chooseMoment(ctx context.Context) (repository.Chain, error) {
	newest := p.Newest()
	if p.At.TID == 0 {
		return newest, nil
	}
	var spans []chainSpan
	var unreadable error
	var ended filestorage.TID
	for _, c := range p.order() {
		r, err := p.runsOf(ctx, c.Increments)
		if err == nil && r.spans(p.At.TID) && p.Repo.IsAbridged(c.Stamp) { // any of its deltas may begin a run
			if c, err = p.Whole(ctx, c); err != nil {
				return c, err
			}
			r, err = p.runsOf(ctx, c.Increments)
		}

		switch {
		case ctx.Err() != nil:
			return c, ctx.Err()
		case err != nil: // another chain may hold it
			p.options.Log.Warn("a chain cannot be read", "chain", c.Stamp, "err", err)
			if unreadable == nil {
				unreadable = err
			}
		case r.has(p.At.TID), c.Stamp == newest.Stamp && p.At.TID >= r.last().From():
			if c.Increments[0].Made(p.now).After(p.At.Time) {
				p.Ended = ended
			}
			return c, nil
		default:
			if last := r.last().Last; last < p.At.TID {
				ended = last
			}
			for _, s := range r {
				spans = append(spans, chainSpan{s, c})
			}
		}
	}
	if unreadable != nil {
		return newest, fault.New(nil, "looking for %s", p.At.asGiven()).
			Because(unreadable).
			Keeping("nothing was written")
	}
	return newest, p.notThere(ctx, spans)
}

// order returns the chains in the order in which to look for the moment. Those of the log come first: their entries
// tell what they hold. Those of repozo have to be read for that: first the one that was current then, then the newer
// ones, then the older ones. All are tried because stamps and tids come from different clocks.
func (p *Plan) order() []repository.Chain {
	var logged, newer, older []repository.Chain
	for _, c := range slices.Backward(p.Chains) {
		switch {
		case c.Increments[0].Entry != nil:
			logged = append(logged, c)
		case len(older) > 0 || !c.Stamp.Time().After(p.At.Time):
			older = append(older, c)
		default:
			newer = append(newer, c)
		}
	}
	slices.Reverse(logged)
	slices.Reverse(newer)
	current := min(1, len(older))
	return slices.Concat(logged, older[:current], newer, older[current:])
}

// A recovery ends before the first transaction with a tid after the moment. After a wrong clock, or a damaged tid,
// earlier transactions may follow that one. They are left out, but never without a warning.

// beginsAfter reports whether the entries of some increments show that none of them has a tid up to the moment.
func (p *Plan) beginsAfter(incs []repository.Increment) bool {
	first := incs[0].Entry
	return p.At.TID != 0 && first != nil && p.At.TID < first.Data.FirstTID &&
		first.Data.FirstTID <= first.Data.LastTID && !slices.ContainsFunc(incs, p.hasEarlier)
}

// hasEarlier reports whether the entry of an increment shows a tid up to the moment.
func (p *Plan) hasEarlier(inc repository.Increment) bool {
	return inc.Entry != nil && !inc.Empty() && min(inc.Entry.Data.FirstTID, inc.Entry.Data.LastTID) <= p.At.TID
}

// WarnOfLeftOut logs the transactions that the moment has by their tids, and not by their places in Data.fs. check has
// stopped at the moment. Those after the position end are known only if their increments have entries.
func (p *Plan) WarnOfLeftOut(check *filestorage.Checker, end int64) {
	const why = "transactions from before the recovery point are left out: a clock went back, so they follow " +
		"later transactions in Data.fs; to include them, give a later tid with --at"
	log, next := p.options.Log, fault.Stepf("if a tid is damaged instead, select whole backups by their time: %s",
		p.repozoUntil(repository.StampAt(p.At.TID.Time()))).String()
	if n, reach := check.LeftOut(); n > 0 {
		log.Warn(why, "transactions", n, "tid", reach, "next", next)
	}
	for _, inc := range p.Increments {
		if inc.Start >= end && p.hasEarlier(inc) {
			log.Warn(why, "increment", inc.File, "next", next)
			return
		}
	}
	// A last tid in the future makes a chain seem to reach moments that only a later one has.
	last, newest := p.Chain[len(p.Chain)-1].Entry, p.Newest().Increments[0]
	if last != nil && newest.Entry != nil && !p.IsNewest() &&
		repository.IsAhead(last.Data.LastTID.Time(), last.Created) && last.Created.Before(p.At.TID.Time()) {
		log.Warn(why, "increment", newest.File, "next", next)
	}
}
