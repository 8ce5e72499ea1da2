package retention

import (
	"cmp"
	"context"
	"log/slog"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
)

// RemoveBefore removes every chain before the full backup keep, which has an entry, and every other file of zodbrepl
// or repozo with an earlier stamp, as repozo --kill-old-on-full does. Unlike Prune it verifies nothing and does not
// wait for standbys. A chain that is being read stays, with those after it, and so does the chain of a named
// moment or of stale transactions, and one on which the newest recovery point depends. Nothing is removed while the
// database is known to be damaged. The caller holds the lock of the repository.
func RemoveBefore(ctx context.Context, place backend.Place, keep repository.Increment, log *slog.Logger) error {
	return RemoveBeforeUnless(ctx, place, keep, log, nil)
}

// RemoveBeforeUnless is RemoveBefore with a veto, which may be nil.
func RemoveBeforeUnless(ctx context.Context, place backend.Place, keep repository.Increment, log *slog.Logger,
	veto Veto) error {
	var before extent
	var r removal
	for n := range maxPlans {
		if r = (removal{place: place, log: log}); n > 0 { // the first plan has logged what stays
			r.log = slog.New(slog.DiscardHandler)
		}
		if err := r.findBefore(ctx, keep); err != nil || r.empty() {
			return err
		}
		planned := r.extent()
		if r.log = log; before.confirms(planned) {
			return r.run(ctx)
		}
		if objection, err := r.ask(ctx, veto); objection != nil || err != nil {
			return err
		}
		before = planned
	}
	return r.unconfirmed()
}

// open reads the repository, which must show the full backup keep. A damaged entry before it goes with its chain.
func (r *removal) open(ctx context.Context, keep repository.Increment) (err error) {
	if r.repo, err = repository.Open(ctx, r.place); err != nil {
		return err
	}
	if r.past, err = r.repo.Past(ctx); err != nil {
		return err
	}
	if err := repository.FirstLater(r.past.Problems); err != nil {
		return err
	}
	if !r.past.Mentions(keep.File) || !r.repo.Has(keep.File) {
		return fault.New(fault.Gap, "cannot find %s or its entry", fault.Path(r.place, keep.File)).
			Remedy("see %s", fault.Run("verify", "-r", r.place))
	}
	return nil
}

// allChains returns the chains, or an error if a chain that must stay may be missing or incomplete among them.
func allChains(ctx context.Context, repo *repository.Repository) ([]repository.Chain, error) {
	past, err := repo.Past(ctx)
	if err != nil {
		return nil, err
	}
	if len(past.Problems) > 0 {
		return nil, past.Problems[0]
	}
	chains, _, err := repo.Chains(ctx)
	if err != nil {
		return nil, err
	}
	damaged, err := checkDats(ctx, repo)
	if err == nil && len(repo.Unpublished(ctx, chains)) > 0 {
		err = damaged
	}
	return chains, err
}

// findBefore finds what RemoveBefore removes.
func (r *removal) findBefore(ctx context.Context, keep repository.Increment) error {
	if err := r.open(ctx, keep); err != nil {
		return err
	}
	place, repo, log := r.place, r.repo, r.log
	known, err := findDamage(ctx, place, r.past, nil, Options{})
	if err != nil {
		return err
	}
	if len(known.ofDatabase) > 0 {
		warnOfDamage(log, place, known.ofDatabase[0])
		return nil
	}
	reading, err := findReaders(ctx, place, "")
	if err != nil {
		return err
	}
	stamp, entry := keep.Stamp, keep.Entry.Name // of the first that stay
	if len(reading.running) > 0 {
		chains, err := allChains(ctx, repo)
		if err != nil {
			return err
		}
		for _, c := range chains {
			if reasons := reading.reasons(c, false); len(reasons) > 0 && c.Stamp < stamp {
				log.Warn("a chain is being read: it is kept, and removed after a later full backup", "chain", c.Stamp,
					"reason", reasons[0])
				stamp = c.Stamp
			}
			if first := firstEntry(c.Increments); c.Stamp >= stamp && first == nil {
				r.keepBlobs = true // it has no lists
			} else if c.Stamp >= stamp && first.Name.Compare(entry) < 0 {
				entry = first.Name
			}
		}
	}
	kept := spared{repo: repo, before: stamp, log: log, stamps: map[repository.Stamp]bool{}}
	c, err := catalog.Of(ctx, repo)
	if err != nil {
		return err
	}
	if err := cmp.Or(kept.addDecisive(ctx, c), kept.addNamed(ctx), kept.addForks(ctx, r.past, c.Stored),
		kept.addBases(ctx, c)); err != nil {
		return err
	}
	r.keepBlobs = r.keepBlobs || kept.unlisted
	reading.forgetDead(ctx, place)
	var older []string
	for _, name := range repo.Names() {
		if s := repository.StampOf(name); s != "" && s < stamp && repository.IsKnownName(name) && !kept.stamps[s] {
			older = append(older, name)
		}
	}
	goes := func(n history.Name) bool {
		isSpared := slices.ContainsFunc(kept.entries, func(r history.Range) bool { return r.Has(n) })
		return n.Compare(entry) < 0 && !isSpared
	}
	return r.find(ctx, goes, older)
}

// spared are whole chains before a stamp that RemoveBefore keeps.
type spared struct {
	repo   *repository.Repository
	before repository.Stamp
	log    *slog.Logger

	stamps   map[repository.Stamp]bool // of their files
	entries  []history.Range           // from the first to the last entry of each, also across a promotion
	unlisted bool                      // one of the increments has no entry, and so no list of blobs
}

// addDecisive adds the chains on which the newest recovery point depends.
func (s *spared) addDecisive(ctx context.Context, c *catalog.Catalog) error {
	err := c.Arrange(ctx, catalog.Options{})
	for _, chain := range c.Stored {
		if c.Decisive[chain.Stamp] && chain.Stamp < s.before {
			s.log.Info("the newest recovery point depends on a chain: it is kept", "chain", chain.Stamp)
			s.add(ctx, chain)
		}
	}
	return err
}

// addNamed adds the chains that have a named moment.
func (s *spared) addNamed(ctx context.Context) error {
	names, err := readNames(ctx, s.repo.Source(), nil)
	if err != nil || len(names) == 0 {
		return err
	}
	chains, err := allChains(ctx, s.repo)
	if err != nil {
		return err
	}
	pins, err := findPins(ctx, s.repo, chains, names)
	for _, c := range chains {
		if i := slices.IndexFunc(pins, func(p pin) bool { return p.chain == c.Stamp }); i >= 0 && c.Stamp < s.before {
			s.log.Info("a chain has a named moment: it is kept", "chain", c.Stamp, "reason", pins[i].reason())
			s.add(ctx, c)
		}
	}
	return err
}

// addForks adds the chains after which a promotion has left transactions, with the stale increments.
func (s *spared) addForks(ctx context.Context, past *repository.Past, chains []repository.Chain) error {
	forks, err := findForks(ctx, s.repo, past, chains)
	if err != nil || len(forks) == 0 {
		return err
	}
	if chains, err = allChains(ctx, s.repo); err != nil {
		return err
	}
	for _, c := range chains {
		for _, f := range forks {
			if f.chain == c.Stamp && c.Stamp < s.before {
				s.log.Info("a chain is needed for stale transactions: it is kept", "chain", c.Stamp,
					"reason", f.reason())
				s.add(ctx, c)
				s.entries = append(s.entries, history.Range{First: firstEntry(c.Increments).Name, Last: f.promoted})
			}
		}
	}
	for _, inc := range past.Stale {
		if slices.ContainsFunc(s.entries, func(r history.Range) bool { return r.Has(inc.Entry.Name) }) {
			s.stamps[inc.Stamp] = true
		}
	}
	return nil
}

func (s *spared) add(ctx context.Context, c repository.Chain) {
	lines, _, _ := s.repo.Dat(ctx, c.Stamp) // its error is among the chain's problems
	for _, l := range lines {               // a delta of no bytes is no increment, but has a file
		s.stamps[repository.StampOf(l.File)] = true
	}
	var last *history.Record
	for _, inc := range c.Increments {
		if s.stamps[inc.Stamp] = true; inc.Entry == nil {
			s.unlisted = true
		} else {
			last = inc.Entry
		}
	}
	if last != nil {
		s.entries = append(s.entries, history.Range{First: firstEntry(c.Increments).Name, Last: last.Name})
	}
}
