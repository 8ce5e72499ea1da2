package restore

import (
	"context"
	"errors"
	"path"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// chains returns the chains from which a moment can be recovered, at least one, and the faults of other files.
func (r *recovery) chains(ctx context.Context) ([]repository.Chain, []repository.Problem, *repository.Past, error) {
	chains, others, err := r.repo.Chains(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	if chains, others, err = r.unlisted(ctx, chains, others); err != nil {
		return nil, nil, nil, err
	}
	if len(chains) == 0 {
		e := fault.New(ErrMomentMissing, "%s holds nothing that can be recovered", r.Source).
			Keeping("nothing was written")
		if len(others) > 0 {
			return nil, nil, nil, e.Because(others[0])
		}
		return nil, nil, nil, e.Remedy("check the path given with --repository")
	}
	for _, c := range chains {
		r.fulls = append(r.fulls, c.Increments[0])
	}
	twoDatabases := func(p repository.Problem) bool { return errors.Is(p, fault.Diverged) }
	if i := slices.IndexFunc(others, twoDatabases); i >= 0 {
		return nil, nil, nil, fault.New(nil, "%s", r.Source).Because(others[i]).Keeping("nothing was written")
	}
	past, err := r.repo.Past(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	if r.head = past.Head; len(past.Increments) > 0 && past.Increments[len(past.Increments)-1].Entry != nil {
		r.lineage = past.Increments[len(past.Increments)-1].Entry.Lineage
	}
	if r.now, err = clock.Now(); err != nil {
		return nil, nil, nil, err
	}
	if chains, err = r.newestLast(ctx, chains); err != nil {
		return nil, nil, nil, err
	}
	for i := range chains {
		chains[i].Increments = r.withoutStale(chains[i].Increments, past.Head.Epoch)
	}
	if newest := &chains[len(chains)-1]; newest.Last().Entry != nil {
		inc, err := past.Journal(ctx, r.Source)
		switch {
		case errors.Is(err, fault.Diverged), errors.Is(err, fault.Corrupt):
			r.Log.Warn("left out: a journal is not part of the history", "repository", r.Source, "err", err, "next",
				fault.Next(err))
		case r.At.TID != 0 && r.At.TID <= newest.Last().Entry.Data.LastTID: // the journal is not needed
		case r.At.TID == 0 && errors.Is(err, backend.ErrSealed): // only Locate gets here
		case err != nil:
			return nil, nil, nil, err
		}
		if !inc.Empty() && inc.Start == newest.End() {
			newest.Increments = append(newest.Increments, inc)
		}
	}
	return chains, others, past, nil
}

// choose sets the chain and the increments that hold the moment.
func (r *recovery) choose(ctx context.Context) error {
	chains, others, past, err := r.chains(ctx)
	if err != nil {
		return err
	}
	var chain repository.Chain
	if r.Until != "" {
		chain, err = r.chooseStamp(chains)
	} else {
		chain, err = r.chooseTransaction(ctx, chains)
	}
	if err != nil {
		return err
	}
	if chain.Stamp == chains[len(chains)-1].Stamp {
		r.end = chain.End()
	}
	r.all = slices.Clip(chains[0].Increments)
	for _, c := range chains[1:] {
		r.all = append(r.all, c.Increments...)
	}
	r.chain = chain.Increments
	r.res.At, r.res.Chain, r.res.DryRun, r.res.Output = r.At, chain.Stamp, r.DryRun, r.Output
	for i, inc := range chain.Increments {
		if r.Until != "" && (inc.Stamp > r.Until || inc.Stamp == "") {
			break
		}
		if r.beginsAfter(chain.Increments[i:]) {
			break
		}
		r.increments = chain.Increments[:i+1]
		if inc.Stamp != "" {
			r.res.Increments = append(r.res.Increments, inc.Stamp)
		}
		r.res.Size = inc.End
	}
	if len(r.increments) == 0 {
		return fault.New(ErrMomentMissing, "%s has no increment for %s", r.Source, r.At.asGiven()).
			Keeping("nothing was written")
	}
	missing := chain.Problems
	if r.Until == "" && chain.Stamp == chains[len(chains)-1].Stamp {
		lost, err := repository.JournalProblems(ctx, r.Source, past.Head)
		if err != nil {
			return err
		}
		missing = append(slices.Clip(missing), lost...)
	}
	if chain.Stamp == chains[len(chains)-1].Stamp {
		missing = append(slices.Clip(missing), past.Hidden(chains)...)
	}
	for _, p := range others {
		if isBehind(p.File, chain.Last(), past) {
			missing = append(missing, p)
		}
	}
	if len(missing) > 0 {
		r.end = 0 // it is not known
	}
	if err := r.reaches(ctx, chain, missing); err != nil || !r.At.Exact {
		return err
	}
	return r.findExact(ctx)
}

// unlisted adds the increments that repozo made but no .dat lists, and logs those that it leaves out.
func (r *recovery) unlisted(ctx context.Context, chains []repository.Chain, others []repository.Problem) (
	[]repository.Chain, []repository.Problem, error) {
	chains, left, more, err := r.repo.AddUnlisted(ctx, chains)
	for _, file := range left {
		r.Log.Warn("left out: no log entry or .dat file lists this increment; its backup was interrupted or is "+
			"still running", "increment", file)
	}
	return chains, append(others, more...), err
}

// withoutStale leaves out the increments at the end of a chain that only repozo's list names, if another host was
// promoted after the last entry before them: a stale master has listed them, and could not publish them.
func (r *recovery) withoutStale(incs []repository.Increment, epoch int) []repository.Increment {
	n := len(incs)
	for n > 0 && incs[n-1].Entry == nil {
		n--
	}
	if n == 0 || n == len(incs) || incs[n-1].Entry.Epoch == epoch {
		return incs
	}
	r.Log.Warn("left out: no log entry lists this increment, and another host was promoted since", "increment",
		incs[n].File)
	return incs[:n]
}

// reaches returns an error when increments before the moment are missing or unusable.
func (r *recovery) reaches(ctx context.Context, c repository.Chain, missing []repository.Problem) error {
	// A date selects no journal, so one after the increments does not show that none is missing.
	if n := len(r.increments); n < len(c.Increments) && (r.Until == "" || c.Increments[n].Stamp != "") {
		return nil // the chain continues beyond the moment
	}
	for _, p := range missing {
		if r.Until != "" && repository.StampOf(p.File) > r.Until {
			continue
		}
		if r.At.TID != 0 {
			if s, err := r.survey(ctx, c); err == nil && s.last >= r.At.TID {
				return nil
			}
		}
		e := fault.New(ErrMomentMissing, "the chain %s %s after position %d", c.Stamp, p.Effect(), c.End()).
			Because(p).
			Keeping("nothing was written")
		restore := fault.UnlessLater(p, fault.FromCopy(r.Source.String()))
		// No date ends before an entry or a journal, which have no stamp.
		if last := c.Last(); last.Entry != nil || last.Stamp == "" || repository.StampOf(p.File) == "" {
			whole, err := r.spanOf(ctx, last)
			if err != nil {
				return err
			}
			return e.Remedy("%s\notherwise use the last recovery point before the gap, without the later "+
				"transactions: --at %s (%s)", restore, whole.last, node.TimeText(whole.last))
		}
		return e.Remedy("%s\notherwise recover the last backup before the gap, without the later transactions: %s",
			restore, r.repozoUntil(c.Last().Stamp))
	}
	return nil
}

// repozoUntil returns the command that makes this recovery from the whole increments up to a stamp.
func (r *recovery) repozoUntil(stamp repository.Stamp) fault.Command {
	command := fault.Run("repozo", "-R", "-D", stamp, "-r", r.Source, "-o")
	if r.Output == "" || r.scratch != "" { // FILE must not get the blob directory of another Data.fs
		return command.With("FILE")
	}
	command = command.With(r.Output)
	if r.Blobs.Directory != "" {
		command = command.With("--blobs", r.Blobs.Directory)
	}
	return command
}

// isBehind reports whether a file belongs to the history behind an increment. An entry that cannot be read has no
// stamp, and may be stale.
func isBehind(file string, last repository.Increment, past *repository.Past) bool {
	name, err := history.ParseName(path.Base(file))
	if err != nil || last.Entry == nil {
		return repository.StampOf(file) > last.Stamp
	}
	stale := !past.Timeline.Has(name) && name.Compare(past.Head.Name) < 0
	return !stale && name.Compare(last.Entry.Name) > 0
}

// chooseStamp returns the chain of the newest full that is not newer than Until, like repozo.
func (r *recovery) chooseStamp(chains []repository.Chain) (repository.Chain, error) {
	for i := len(chains) - 1; i >= 0; i-- {
		if chains[i].Stamp <= r.Until {
			return chains[i], nil
		}
	}
	return repository.Chain{}, fault.New(fault.Gap, "no files in repository before %s", r.Until).
		Keeping("nothing was written")
}

// chooseMoment returns the chain that holds the moment as it was: the first of the log that reaches it, else one that
// repozo wrote. A later chain may hold it as well, but packed, or without what a recovery of the master has undone. A
// chain does not hold a moment that a pack removed from it. It sets ended.
func (r *recovery) chooseMoment(ctx context.Context, chains []repository.Chain) (repository.Chain, error) {
	newest := chains[len(chains)-1]
	if r.At.TID == 0 {
		return newest, nil
	}
	var spans []chainSpan
	var unreadable error
	var ended filestorage.TID
	for _, c := range r.order(chains) {
		s, err := r.survey(ctx, c)
		switch {
		case ctx.Err() != nil:
			return c, ctx.Err()
		case err != nil: // another chain may hold it
			r.Log.Warn("a chain cannot be read", "chain", c.Stamp, "err", err)
			if unreadable == nil {
				unreadable = err
			}
		case r.At.TID >= s.from() && (r.At.TID <= s.last || c.Stamp == newest.Stamp):
			if c.Increments[0].Made(r.now).After(r.At.Time) {
				r.ended = ended
			}
			return c, nil
		default:
			if s.last < r.At.TID {
				ended = s.last
			}
			spans = append(spans, chainSpan{s, c})
		}
	}
	if unreadable != nil {
		return newest, fault.New(nil, "looking for %s", r.At.asGiven()).
			Because(unreadable).
			Keeping("nothing was written")
	}
	return newest, r.notThere(ctx, spans)
}

// order returns the chains in the order in which to look for the moment. Those of the log come first: their entries
// tell what they hold. Those of repozo have to be read for that: first the one that was current then, then the newer
// ones, then the older ones. All are tried because stamps and tids come from different clocks.
func (r *recovery) order(chains []repository.Chain) []repository.Chain {
	var logged, newer, older []repository.Chain
	for _, c := range slices.Backward(chains) {
		switch {
		case c.Increments[0].Entry != nil:
			logged = append(logged, c)
		case len(older) > 0 || !c.Stamp.Time().After(r.At.Time):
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

// span is the part of the history that a chain holds. The zero span is empty.
type span struct {
	first, last filestorage.TID
	packed      filestorage.TID // the last transaction that a pack touched
}

// from returns the first transaction whose state can be recovered from the chain.
func (s span) from() filestorage.TID { return max(s.first, s.packed) }

// survey returns the span of a chain up to the moment. An increment without an entry is read for it.
func (r *recovery) survey(ctx context.Context, c repository.Chain) (span, error) {
	var s span
	for _, inc := range c.Increments {
		if inc.Entry == nil && s.last >= r.At.TID {
			continue // it lies behind the moment; reading it is expensive
		}
		t, err := r.spanOf(ctx, inc)
		if err != nil {
			return s, err
		}
		if s.first == 0 {
			s.first = t.first
		}
		s.last, s.packed = max(s.last, t.last), max(s.packed, t.packed)
	}
	return s, nil
}

func (r *recovery) spanOf(ctx context.Context, inc repository.Increment) (span, error) {
	if inc.Entry != nil {
		d := inc.Entry.Data
		return span{first: d.FirstTID, last: d.LastTID, packed: d.PackedTo}, nil
	}
	if s, ok := r.spans[inc.Stamp]; ok {
		return s, nil
	}
	read, err := catalog.Fold(ctx, r.repo, inc, catalog.PastDamage(catalog.SpanUpTo(0)))
	if err != nil {
		return span{}, err
	}
	s := span{first: read.First, last: read.Last, packed: read.Packed}
	if r.spans == nil {
		r.spans = make(map[repository.Stamp]span)
	}
	r.spans[inc.Stamp] = s
	return s, nil
}
