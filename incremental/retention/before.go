package retention

import (
	"context"
	"log/slog"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// RemoveBefore removes every chain before the full backup keep, which has an entry, and every other file of zodbrepl
// or repozo with an earlier stamp, as repozo --kill-old-on-full does. Unlike Prune it verifies nothing and does not
// wait for standbys. A chain that is being read stays, with those after it, and so does the chain of a named
// moment. The caller holds the lock of the repository.
func RemoveBefore(ctx context.Context, place backend.Place, keep repository.Increment, log *slog.Logger) error {
	repo, err := repository.Open(ctx, place)
	if err != nil {
		return err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return err
	}
	if err := repository.FirstLater(past.Problems); err != nil {
		return err
	}
	reading, err := findReaders(ctx, place, "")
	if err != nil {
		return err
	}
	r := removal{place: place, repo: repo, past: past, log: log}
	stamp, entry := keep.Stamp, keep.Entry.Name // of the first that stay
	if len(reading.running) > 0 {
		chains, _, err := repo.Chains(ctx)
		if err != nil {
			return err
		}
		for _, c := range chains {
			if reasons := reading.reasons(c); len(reasons) > 0 && c.Stamp < stamp {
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
	named, err := namedChains(ctx, repo, stamp, log)
	if err != nil {
		return err
	}
	r.keepBlobs = r.keepBlobs || named.unlisted
	reading.forgetDead(ctx, place)
	var older []string
	for _, name := range repo.Names() {
		if s := repository.StampOf(name); s != "" && s < stamp && repository.IsKnownName(name) && !named.stamps[s] {
			older = append(older, name)
		}
	}
	goes := func(n history.Name) bool {
		isNamed := slices.ContainsFunc(named.entries, func(r history.Range) bool { return r.Has(n) })
		return n.Compare(entry) < 0 && !isNamed
	}
	if err := r.find(ctx, goes, older); err != nil {
		return err
	}
	return r.run(ctx)
}

// spared are whole chains that RemoveBefore keeps.
type spared struct {
	stamps   map[repository.Stamp]bool // of their files
	entries  []history.Range           // from the first to the last entry of each, also across a promotion
	unlisted bool                      // one of the increments has no entry, and so no list of blobs
}

// namedChains returns the chains before a stamp that have a named moment.
func namedChains(ctx context.Context, repo *repository.Repository, before repository.Stamp, log *slog.Logger) (
	s spared, err error) {
	names, err := readNames(ctx, repo.Source(), nil)
	if err != nil || len(names) == 0 {
		return s, err
	}
	chains, _, err := repo.Chains(ctx)
	if err != nil {
		return s, err
	}
	pins, err := findPins(ctx, repo, chains, names)
	if err != nil {
		return s, err
	}
	s.stamps = make(map[repository.Stamp]bool)
	for _, c := range chains {
		i := slices.IndexFunc(pins, func(p pin) bool { return p.chain == c.Stamp })
		if i < 0 || c.Stamp >= before {
			continue
		}
		log.Info("a chain has a named moment: it is kept", "chain", c.Stamp, "reason", pins[i].reason())
		lines, _, _ := repo.Dat(ctx, c.Stamp) // its error is among the chain's problems
		for _, l := range lines {             // a delta of no bytes is no increment, but has a file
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
	return s, nil
}
