package retention

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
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
		if r.Expired(ctx) {
			found.dead = append(found.dead, r.File)
		} else {
			found.running = append(found.running, r)
		}
	}
	return found, nil
}

func readerOf(r repository.Reader, chain repository.Stamp) holds.Cause {
	host := cmp.Or(r.Host, r.File)
	return holds.Cause{Kind: holds.Reader, Reason: "reader " + host, Subject: host, Chain: chain}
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
