package branch

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// Rollback describes a rollback that the log of a repository records. The chain before its full backup ends with the
// undone transactions:
//
//	chain before    ... To -- ... -- Undone
//	full backup     ... To -- empty transactions
type Rollback struct {
	// Entry is the full backup that has recorded the rollback.
	Entry history.Name `json:"-"`
	// At is the time of that backup; zero: prune has removed it.
	At time.Time `json:"rolled_back_at,omitzero"`
	// To is the last transaction that was kept; 0: it is not known. The log does not have it: see FindTo.
	To filestorage.TID `json:"rolled_back_to_tid,omitzero"`
	// Undone is the last transaction before the rollback; 0: the repository no longer has it.
	Undone filestorage.TID `json:"undone_tid,omitzero"`

	// Full is the backup of Entry, or a later full backup if prune has removed that one.
	Full history.Record `json:"-"`

	src     backend.Source
	journal *Branch // has Undone; nil: an increment has it
}

// Rollbacks returns the rollbacks that the full backups of a repository record; both lists begin with the oldest. It
// reads nothing if there are none. With an error, it returns those that it has found.
func Rollbacks(ctx context.Context, src backend.Source, fulls []repository.Increment) (all []Rollback, _ error) {
	var last history.Name
	var packedTo filestorage.TID
	for _, full := range fulls {
		if full.Entry == nil {
			continue
		}
		data := full.Entry.Data
		name := data.LastRollback()
		if data.IsUnmarkedRollback(packedTo) {
			name = full.Entry.Name
		}
		packedTo = max(packedTo, data.PackedTo)
		if name.Compare(last) <= 0 {
			continue
		}

		r, err := readRollback(ctx, src, *full.Entry, name)
		if err != nil {
			return all, err
		}
		all = append(all, r)
		last = name
	}
	return all, nil
}

// ReadRollback returns the rollback that a full backup names; it must name one. It reads no increment.
func ReadRollback(ctx context.Context, src backend.Source, full history.Record) (Rollback, error) {
	return readRollback(ctx, src, full, full.Data.LastRollback())
}

func readRollback(ctx context.Context, src backend.Source, full history.Record, entry history.Name) (Rollback, error) {
	r := Rollback{Entry: entry, Full: full, src: src}
	log := repository.ReadLog(src)
	own, err := log.Read(ctx, r.Entry)
	if err == nil && own.Kind == history.Full {
		r.Full = own
		r.At = own.Created
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, err
	}

	before, err := log.Read(ctx, history.Name{Epoch: r.Entry.Epoch, Number: r.Entry.Number - 1})
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	last, ok, err := log.NewestIncrement(ctx, before.Ref())
	if !ok {
		return r, err
	}
	r.Undone = last.Data.LastTID

	branches, err := All(ctx, src)
	for _, b := range branches {
		isOfChain := b.Head.Compare(last.Data.Chain) >= 0 && b.Head.Compare(r.Entry) < 0
		if b.IsJournalAside && isOfChain && b.Last > r.Undone {
			r.Undone = b.Last
			r.journal = &b
		}
	}
	return r, err
}

// Source returns the repository of the rollback.
func (r Rollback) Source() backend.Source { return r.src }

// UndoneSource returns the repository in which a reader finds the state after Undone.
func (r Rollback) UndoneSource(ctx context.Context) (backend.Source, error) {
	place, isPlace := r.src.(backend.Place)
	if r.journal == nil || !isPlace {
		return r.src, nil
	}
	return r.journal.In(ctx, place)
}

// FindTo sets To, unless Undone is 0. It reads a few transactions of the Data.fs at the path data if that still begins
// with the full backup; data may be "". Otherwise it reads the full backup, unless that has more than limit bytes.
//
// If prune has removed the backup of the rollback, and a pack has removed the transaction, To is an earlier one.
func (r *Rollback) FindTo(ctx context.Context, data string, limit int64) error {
	if r.Undone == 0 || r.To != 0 {
		return nil
	}
	r.To = r.findInData(ctx, data)
	if r.To != 0 || r.Full.Data.Position > limit {
		return nil
	}

	full, err := repository.IncrementOf(r.Full)
	if err != nil {
		return err
	}
	scan := filestorage.NewChecker(full.File, 0)
	scan.StopAfter = r.Undone
	salvage.Continue(scan)
	if err := full.Copy(ctx, r.src, streams.ToEnd(scan), 0); err != nil {
		return err
	}
	r.To = scan.Extent().Last
	return nil
}

// findInData returns To, or 0 if the Data.fs does not begin with the backup of the rollback, or cannot be read.
func (r Rollback) findInData(ctx context.Context, data string) filestorage.TID {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return 0
	}
	defer closer.Close()

	holds, _ := repository.Boundary{Boundary: r.Full.Data.Boundary}.Holds(f)
	if !holds {
		return 0
	}
	for t, err := range f.Backwards(r.Full.Data.Position) {
		if cmp.Or(err, ctx.Err()) != nil {
			break
		}
		if t.TID <= r.Undone {
			return t.TID
		}
	}
	return 0
}
