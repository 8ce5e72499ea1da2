package incremental

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/idlist"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/salvage"
)

// A header that was damaged before its first backup has no good copy. It is stored as it is, because the positions of
// all later transactions depend on its bytes. Every reader checks the headers, so none takes the increment for sound.
// A delta replaces nothing; a full backup is marked, so that the chains before it are retained.

// soundUpTo ends a delta at its first damaged header. The extent is that of the whole transactions before it.
type soundUpTo struct{ filestorage.Extent }

func (soundUpTo) Error() string { return "the new transactions have a damaged header" }

// writeAll is write, with a delta of their own for the transactions before a damaged header: standbys and earlier
// releases take no part of an increment that has one. A crash between the two leaves the first as any other delta.
func (b *backup) writeAll(ctx context.Context, ext filestorage.Extent) (repository.Increment, error) {
	b.keepsDamage = b.prev == nil
	defer func() { b.keepsDamage = false }()
	inc, err := b.write(ctx, ext)
	sound, isDamaged := errors.AsType[soundUpTo](err)
	if !isDamaged {
		return inc, err
	}
	if sound.Transactions > 0 {
		if _, err := b.write(ctx, sound.Extent); err != nil {
			return repository.Increment{}, err
		}
		b.prev, b.unstored, ext.Start = b.last, idlist.List{}, sound.End
	}
	b.keepsDamage = true
	return b.write(ctx, ext)
}

// newChecker returns the Checker of an increment that is being stored, and where it notes the damage that is kept.
func (b *backup) newChecker(start int64) (*filestorage.Checker, *salvage.Damage) {
	check := filestorage.NewChecker(b.Data, start)
	if b.keepsDamage {
		return check, salvage.Continue(check)
	}
	check.OnDamage = func(*filestorage.CorruptError) error { return soundUpTo{check.Extent()} }
	return check, &salvage.Damage{}
}

// acceptDamage records, before an increment is published, that it has a damaged header.
func (b *backup) acceptDamage(ctx context.Context, d *history.Data, damage error) error {
	last, ok, err := b.data.LastBefore(d.Position) // a Checker may have taken it for a part of the damage
	if !ok || err != nil {
		return b.unreadable(cmp.Or(err, damage))
	}
	d.FirstTID, d.LastTID = cmp.Or(d.FirstTID, last.TID), last.TID
	if _, isMarked := d.GoodChain(); d.Start == 0 && !isMarked {
		if b.good = (history.Name{Epoch: 1}); b.last != nil { // the begin of the log stands for all earlier chains
			b.keepGoodChain()
		}
		d.MarkDamaged(b.good)
	}
	// A stream shows a wrong length only where it leads. A scan finds the header that has it.
	_, err = b.data.Committed(ctx, max(d.Start, filestorage.MagicSize))
	var scanned, streamed *filestorage.CorruptError
	if errors.As(err, &scanned) && errors.As(damage, &streamed) && scanned.Pos < streamed.Pos {
		damage = scanned
	}
	b.foundHeader(ctx, damage)
	return nil
}

// foundHeader records a damaged header that the backups have too.
func (b *backup) foundHeader(ctx context.Context, damage error) {
	b.header = fault.New(nil, "").Because(damage).Remedy("%s", salvage.Step(b.live))
	b.found(ctx, finding.DamagedData, finding.Broad, b.live, b.header)
	// This one outlasts a repair of Data.fs in place, after which deltas continue the chain.
	b.found(ctx, finding.DamagedChain, finding.Broad, b.Repository.String(),
		fault.New(fault.Corrupt, "the newest chain was made of a Data.fs with a damaged header").
			Remedy("when Data.fs is sound again, begin a new chain: %s", fault.Run("backup", "--full")))
}

// headerError returns the error of a run that has saved the transactions around a damaged header, or nil.
func (b *backup) headerError() error {
	if b.header == nil {
		return nil
	}
	return fault.New(nil, "").Because(b.header).
		Keeping("the transactions before and after the damage are backed up, and so are the damaged bytes")
}

// recheckHeaders keeps a deep comparison from clearing the finding of a damaged header that the chain has too.
func (b *backup) recheckHeaders(ctx context.Context) error {
	if _, isKnown := b.findings.Get(finding.DamagedData); !isKnown || !b.Deep || b.prev == nil {
		return nil
	}
	err := b.data.Feed(ctx, filestorage.NewChecker(b.Data, 0), b.prev.End)
	if !salvage.IsDamage(err, b.Data) {
		return b.unreadable(err)
	}
	b.foundHeader(ctx, err)
	return nil
}
