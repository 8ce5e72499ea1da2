package retention

import (
	"errors"
	"path"
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// An entry that no copy can restore must not stop retention for ever. It goes with its chain, once that has
// expired. The names of the files must confirm that, because the entry cannot.

// maxDamagedEntries is far below the number from which the log no longer reports each one.
const maxDamagedEntries = 100

// findDamagedEntries sets damagedEntries, or returns the first problem of the log that no prune can remove.
func (p *prune) findDamagedEntries() error {
	p.damagedEntries = nil
	for i, problem := range p.past.Problems {
		name, err := history.ParseName(path.Base(problem.File))
		if err != nil || name.Number == 0 || i == maxDamagedEntries ||
			!errors.Is(problem, fault.Corrupt) || errors.Is(problem, fault.LaterFormat) {
			return problem
		}
		p.damagedEntries = append(p.damagedEntries, name)
	}
	return nil
}

// refuseRetainedDamage returns the problem of a damaged entry that may belong to an increment which stays.
func (p *prune) refuseRetainedDamage() error {
	for i, name := range p.damagedEntries {
		if p.mayStay(p.chainsAround(name)) {
			return p.past.Problems[i]
		}
	}
	return nil
}

// mayStay reports whether an increment without a usable entry may be needed. from and to are from chainsAround.
func (p *prune) mayStay(from, to repository.Stamp) bool {
	stays := func(c PrunedChain) bool { return from <= c.Chain && c.Chain < to && c.Removed < c.Increments }
	return to <= from || slices.ContainsFunc(p.res.Chains, stays) || p.hasBase(from, to) || !p.hasExpired(from, to)
}

// mayHaveLostItsEntry reports whether a data file lies where the log has a gap, and would stay if it had an entry.
func (p *prune) mayHaveLostItsEntry(file string) bool {
	stamp := repository.StampOf(file)
	return slices.ContainsFunc(p.past.Listing.Holes(), func(hole history.Range) bool {
		from, to := p.chainsAround(hole.First)
		return from <= stamp && (to == "" || stamp < to) && p.mayStay(from, to)
	})
}

// chainsAround returns the last chain that begins before an entry, and the next full backup; "" if there is none. That
// may be the entry itself: a changed entry is reported as a problem of the one after it. If the entry is that of an
// unloggedFull, from is that backup.
func (p *prune) chainsAround(name history.Name) (from, to repository.Stamp) {
	for _, chain := range repository.ByChain(p.past.Increments) {
		if first := chain[0]; first.Entry.Name.Compare(name) < 0 {
			from = first.Stamp
		} else if first.Kind == history.Full {
			to = first.Stamp
			break
		}
	}
	if full, ok := findUnloggedFull(p.repo, p.past, name); ok {
		from = full.stamp
	}
	return from, to
}

// hasExpired reports whether neither the policy nor a named moment retains a data file from one stamp up to, but not
// including, another. It goes by the names of the files.
func (p *prune) hasExpired(from, to repository.Stamp) bool {
	for _, m := range p.named {
		if m.Chain == "" || from <= m.Chain && m.Chain < to {
			return false
		}
	}
	files := filesIn(p.repo.AllNames())
	kept := p.Keep.keepsFiles(files)
	for i, f := range files {
		if kept[len(files)-1-i] != 0 && (from == "" || f.stamp >= from.Time().Unix()) && f.stamp < to.Time().Unix() {
			return false
		}
	}
	return p.Keep != (Keep{}) && from < to
}

// withoutExpiredFulls returns the files without entries, except the full backups whose chains have expired.
func (p *prune) withoutExpiredFulls(files []string) []string {
	for _, chain := range repository.ByChain(p.past.Increments) {
		if chain[0].Kind == history.Full {
			continue
		}
		full := p.lostFull(chain[0])
		if _, to := p.chainsAround(chain[0].Entry.Name); full != "" && p.hasExpired(full, to) {
			files = slices.DeleteFunc(files, func(file string) bool { return repository.StampOf(file) == full })
		}
	}
	return files
}
