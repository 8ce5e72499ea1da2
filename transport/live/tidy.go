package live

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
)

// tidy settles the journals that other runs have left in a place, before the one behind entry is written there.
func (m *master) tidy(ctx context.Context, p backend.Place, entry history.Name) error {
	all, err := repository.UnsettledJournals(ctx, p, entry)
	if err != nil {
		return err
	}
	left := repository.LeftJournals{Data: m.Data, Blobs: m.Blobs.Directory, Replaced: m.Replaced, Log: m.Log}
	return left.Settle(ctx, p, entry.Epoch, all)
}

// removeOlder removes the journals before the one behind entry. The increments have what they had.
func removeOlder(ctx context.Context, p backend.Place, entry history.Name) error {
	all, err := repository.Journals(ctx, p)
	var old []string
	for _, of := range all {
		if of.Compare(entry) < 0 {
			old = append(old, journal.Name(of))
		}
	}
	if err != nil || len(old) == 0 {
		return err
	}
	return p.Remove(ctx, old...)
}
