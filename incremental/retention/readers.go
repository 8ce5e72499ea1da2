package retention

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// readers are the leases in a repository: see repository.Lease.
type readers struct {
	running []repository.Reader
	dead    []string // the files of those that have expired
}

// findReaders returns those of a repository, or with dir of one of its quarantine directories.
func findReaders(ctx context.Context, src backend.Source, dir string) (found readers, err error) {
	all, err := repository.ReadReaders(ctx, src, dir)
	if err != nil {
		return found, fault.New(nil, "cannot determine which chains are being read").Because(err)
	}
	for _, r := range all {
		if r.Expired() {
			found.dead = append(found.dead, r.File)
		} else {
			found.running = append(found.running, r)
		}
	}
	return found, nil
}

// reasons returns a reason to keep a chain for each of its readers.
func (rs readers) reasons(c repository.Chain, isAbridged bool) (reasons []string) {
	for _, r := range rs.running {
		isRead := func(inc repository.Increment) bool { return inc.Stamp == r.Stamp }
		if slices.ContainsFunc(c.Increments, isRead) || isAbridged && c.Stamp < r.Stamp && r.Stamp < c.Last().Stamp {
			reasons = append(reasons, "reader "+cmp.Or(r.Host, r.File))
		}
	}
	return reasons
}

// forgetDead removes the expired leases as far as this account may. One that stays retains nothing.
func (rs readers) forgetDead(ctx context.Context, place backend.Place) {
	if len(rs.dead) == 0 {
		return
	}
	again, _ := findReaders(ctx, place, "") // one wrong digit makes a lease look expired
	for _, file := range again.dead {
		if slices.Contains(rs.dead, file) {
			_ = place.Remove(ctx, file)
		}
	}
}
