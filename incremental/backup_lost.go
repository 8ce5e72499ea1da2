package incremental

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// mustKeepHistory refuses a Data.fs that was replaced or went back: it lacks a transaction that is backed up, and no
// pack explains it. Every standby would refuse what follows.
//
// The refusal is remembered: a pack that follows it would seem to explain what is missing.
func (b *backup) mustKeepHistory(ctx context.Context, newest filestorage.TID) error {
	err := b.keepsHistory(ctx, newest)
	if err == nil && b.prev == nil {
		if newest, err = b.findDropped(ctx); newest != 0 && err == nil {
			err = b.wentBack(newest)
		}
	}
	if errors.Is(err, fault.Diverged) && !b.server.Astray { // else the next step must not be to stop the server
		f := finding.New(finding.LostTransactions, finding.Recent, b.live, err)
		if errors.Is(err, repository.ErrWentBack) {
			f.TID = newest
		}
		b.findings.Keep(ctx, b.Log, f)
	}
	return err
}

func (b *backup) keepsHistory(ctx context.Context, newest filestorage.TID) error {
	if newest == 0 {
		return nil
	}
	has, packed, err := repository.Keeps(ctx, b.data, newest)
	if !has && err == nil && newest == b.last.Entry.Data.LastTID { // a damaged tid may have ended the search
		has, err = b.last.Boundary().Holds(b.data)
	}
	refused, _ := b.findings.Get(finding.LostTransactions)
	switch {
	case err != nil:
		return b.unreadable(err)
	case has:
		return nil
	case packed && refused.TID == 0:
		return b.mustShareAfterPack(ctx)
	case packed && refused.TID != newest:
		return nil // findDropped looks for the refused transaction
	}
	lost := newest
	if newest == b.last.Entry.Data.LastTID {
		if lost, err = b.firstLost(ctx); err != nil {
			return err
		}
	}
	return b.wentBack(lost)
}

// mustShareAfterPack refuses a packed Data.fs without any backed-up transaction: no evidence shows whose it is.
func (b *backup) mustShareAfterPack(ctx context.Context) error {
	err := b.mustShareHistory(ctx)
	if !errors.Is(err, fault.Diverged) {
		return err
	}
	return fault.New(fault.Diverged, "%s shares no transaction with the repository %s: it is another database, or "+
		"packs have removed every backed-up transaction", b.Data, b.Repository).Keeping("nothing was backed up").
		Remedy("if this is another database, %s\n"+
			"if this is the same database, start a new chain; each standby must then rejoin: %s", fault.NextStep(err),
			fault.Run("backup", "--replaced"))
}

func (b *backup) wentBack(lost filestorage.TID) error {
	kept := "no full backup was made"
	if b.prev != nil {
		kept = "nothing was backed up"
	}
	return repository.WentBack(b.Data, b.Repository.String(), b.Blobs.Directory, lost).Keeping("%s", kept)
}

// firstLost returns the first transaction of the newest chain that Data.fs lacks and that no pack can have removed.
func (b *backup) firstLost(ctx context.Context) (filestorage.TID, error) {
	var there []filestorage.TID
	packedTo := filestorage.TID(0)
	for t, err := range b.data.Transactions(filestorage.MagicSize) {
		if err != nil {
			return 0, b.unreadable(err)
		}
		if there = append(there, t.TID); t.Status == filestorage.StatusPacked {
			packedTo = t.TID
		}
	}
	lost := func(tid filestorage.TID) bool {
		_, found := slices.BinarySearch(there, tid)
		return !found && tid > packedTo
	}
	chain, missing, err := repository.ChainTo(ctx, b.log, *b.last)
	if err != nil || missing != "" {
		return b.last.Entry.Data.LastTID, ctx.Err()
	}
	inc := *b.last
	endsLost := func(inc repository.Increment) bool { return lost(inc.Entry.Data.LastTID) }
	if i := slices.IndexFunc(chain, endsLost); i >= 0 {
		inc = chain[i]
	}
	if lost(inc.Entry.Data.FirstTID) {
		return inc.Entry.Data.FirstTID, nil
	}
	first := inc.Entry.Data.LastTID // of an increment that cannot be read
	_ = catalog.Peek(ctx, catalog.From(b.Repository, b.Jobs), inc, func(scan *filestorage.Checker) {
		scan.OnRecord = func(r filestorage.Record, _ []byte) error {
			if !lost(r.TID) {
				return nil
			}
			first = r.TID
			return streams.ErrEnough
		}
	})
	return first, ctx.Err()
}
