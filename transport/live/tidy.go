package live

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// tidy settles the journals that other runs have left in a place, before the one behind entry is written there.
func (m *master) tidy(ctx context.Context, p backend.Place, entry history.Name) error {
	all, err := repository.UnsettledJournals(ctx, p, entry)
	if err != nil {
		return err
	}
	isOverwritten := !Target{Place: p}.hasSegments()
	if isOverwritten && !slices.Contains(all, entry) { // the listing may be incomplete
		if err := streams.TryOpen(ctx, p, journal.Name(entry)); err == nil {
			all = append(all, entry)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err = m.left().Settle(ctx, p, entry.Epoch, all); err == nil && isOverwritten {
		err = m.mayReplace(ctx, p, entry, all)
	}
	if err == nil {
		m.ownFrom.LoadOrStore(p.String(), entry)
	}
	return err
}

// mayReplace refuses to replace journals that continue an entry, until this run has read their commits again. The
// backup at its start has failed then, and the cause may keep those commits from the new journal too.
func (m *master) mayReplace(ctx context.Context, p backend.Place, entry history.Name, journals []history.Name) error {
	for _, of := range journals {
		if of != entry && of.Next() != entry {
			continue
		}
		last, err := repository.LastInJournal(ctx, p, of)
		if err != nil {
			return err
		}
		if last <= m.stream.now().last {
			continue
		}
		r, err := repository.ReadLog(m.Repository).Read(ctx, entry)
		if err != nil {
			return err
		}
		isReplaced := of != entry && r.Kind != history.Delta || r.Data != nil && last <= r.Data.LastTID
		if !isReplaced {
			return fault.New(nil, "%s has commits of an earlier run that no increment has yet",
				fault.Path(p, journal.Name(of))).Keeping("that journal is unchanged")
		}
	}
	return nil
}

func (m *master) left() repository.LeftJournals {
	return repository.LeftJournals{Data: m.Data, Blobs: m.Blobs.Directory, Own: m.Repository, Replaced: m.Replaced,
		Log: m.Log}
}

// removeOlder removes the journals before the one behind entry. The increments have the transactions of those that
// this run has written. The others are settled first: tidy may not have seen them, or a stale master has gone on.
func (m *master) removeOlder(ctx context.Context, p backend.Place, entry history.Name) error {
	all, err := repository.Journals(ctx, p)
	first, isTidy := m.ownFrom.Load(p.String())
	var old []string
	var foreign []history.Name
	for _, of := range all {
		if of.Compare(entry) >= 0 {
			continue
		}
		if old = append(old, journal.Name(of)); !isTidy || of.Compare(first.(history.Name)) < 0 {
			foreign = append(foreign, of)
		}
	}
	if err == nil {
		err = m.left().Settle(ctx, p, entry.Epoch, foreign)
	}
	if err != nil || len(old) == 0 {
		return err
	}
	return p.Remove(ctx, old...)
}
