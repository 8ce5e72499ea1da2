package retention

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A promotion may leave transactions of the old master in a repository. They can be recovered only with the chain that
// they continue, with their entries and with their blobs. The repository itself is the evidence: the new master may be
// another host, and may not have looked yet.

// fork is a promotion that has left transactions.
type fork struct {
	promoted history.Name
	chain    repository.Stamp // in which it has ended the old master's history
	file     string           // that has some of the transactions
}

func (f fork) reason() string { return "stale " + f.file }

// findForks returns the promotions that have left transactions after one of the chains, which are those of repo.
func findForks(ctx context.Context, repo *repository.Repository, past *repository.Past,
	chains []repository.Chain) (forks []fork, _ error) {
	for _, end := range past.Timeline {
		zero, err := repo.Log().Read(ctx, end.Zero())
		if errors.Is(err, fs.ErrNotExist) || err == nil && zero.Kind != history.Promoted {
			continue
		} else if err != nil {
			return nil, err
		}
		f := fork{promoted: zero.Name, chain: chainBefore(zero.Name, chains)}
		if f.chain == "" || past.Listing.Removed(zero.Previous.Name) {
			continue
		}
		if f.file = catalog.StaleIncrement(repo, past, zero.Entry); f.file == "" {
			f.file, err = catalog.StaleJournal(ctx, repo.Source(), zero.Entry)
		}
		if err != nil {
			return nil, fault.New(nil, "cannot determine whether the promotion of %s has left transactions",
				zero.Host).Because(err).
				Remedy("%s\n"+giveUp, cmp.Or(fault.NextStep(err), fault.Text("make that file readable")))
		}
		if f.file != "" {
			forks = append(forks, f)
		}
	}
	return forks, nil
}

// chainBefore returns the last chain that begins before an entry; "" if there is none.
func chainBefore(name history.Name, chains []repository.Chain) repository.Stamp {
	for _, c := range slices.Backward(chains) {
		if first := firstEntry(c.Increments); first != nil && first.Name.Compare(name) < 0 {
			return c.Stamp
		}
	}
	return ""
}

// unexpiredForks returns the forks that the repository has known for less than Options.Quarantine.
func (p *prune) unexpiredForks(ctx context.Context) ([]fork, error) {
	if p.IgnoreDamage {
		return nil, nil
	}
	forks, err := findForks(ctx, p.repo, p.past, p.chains)
	if err != nil || len(forks) == 0 {
		return nil, err
	}
	old, err := p.olderThanQuarantine(ctx)
	return slices.DeleteFunc(forks, func(f fork) bool { return old[f.promoted.Path()] != nil }), err
}
