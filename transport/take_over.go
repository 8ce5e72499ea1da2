package transport

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// mostLed is the most earlier promotions that an entry lists.
const mostLed = 32

// takeOver returns the options of a backup that delivers a promotion of this host, as if a standby had applied the
// longest history of the copies. So a master that returns is a stale one, and can rejoin. A crash leaves in the
// repository:
//
//	the copied log, perhaps closed   the next run with Adopt makes another promotion: no target has this one
//	the promoted entry               the next run continues the epoch, with or without Adopt
func (o ContinueOptions) takeOver(ctx context.Context, b incremental.BackupOptions) (incremental.BackupOptions,
	error) {
	if _, err := Continue(ctx, o); err != nil {
		return b, err
	}
	o.Targets, o.Adopt = append(slices.Clip(o.Targets), o.Repository.String()), false
	p, err := o.newestPast(ctx)
	if err != nil {
		return b, err
	}
	if p == nil { // the backup would begin a history that no target takes
		return b, fault.New(fault.Gap, "there is no history to take over: neither %s nor a target has that of %s",
			o.Repository, o.Data).Keeping("nothing was backed up").
			Remedy("give the target from which Data.fs was recovered with --target, or in the configuration")
	}
	if p.mayWrite(o) == nil {
		return b, nil
	}
	if err := p.mayContinue(o); err != nil {
		return b, err
	}
	e, err := p.promotion(ctx, o)
	if err != nil {
		return b, err
	}
	e.Version, b.Zeros = cmp.Or(b.Version, "unknown"), append(p.zeros, e)
	b.Node = history.Node{ID: e.Node, Lineage: e.Lineage, Line: history.Line{At: e.Ref(), Turns: b.Zeros.Turns()}}
	return b, nil
}

// promotion returns the entry with which this host begins the next epoch.
func (p *past) promotion(ctx context.Context, o ContinueOptions) (*history.Entry, error) {
	now := clock.Now(ctx)
	end, err := p.end(ctx, o)
	promotion := &history.Promotion{ID: uuid.NewString(), Boundary: &end,
		NewestStamp: string(repository.StampOf(p.newest.Data.File))}
	for _, e := range p.zeros {
		if e.Kind == history.Promoted {
			led := append(slices.Clip(e.Promotion.Led), e.Ref())
			promotion.Led = led[max(0, len(led)-mostLed):]
		}
	}
	return &history.Entry{Format: history.Format, Lineage: p.sight.Lineage, Kind: history.Promoted,
		Name: history.Name{Epoch: p.head().Epoch + 1}, Previous: new(p.sight.Line().At), Promotion: promotion,
		Host: p.node.Host, Path: p.node.Path, Node: uuid.NewString(), Created: now.UTC().Truncate(time.Second)}, err
}

// end returns where the history ends, with its journal. Only Data.fs has the end hash of that. If it no longer has the
// position, the result is the end of the last increment: the journal then counts as stale, and is retained.
func (p *past) end(ctx context.Context, o ContinueOptions) (history.Boundary, error) {
	end := repository.Boundary{Boundary: p.newest.Data.Boundary}
	f, closer, err := filestorage.Open(o.Data)
	if err != nil {
		return end.Boundary, err
	}
	defer closer.Close()
	if holds, err := end.Holds(f); !holds {
		return end.Boundary, err
	}
	last, err := p.lastTID(ctx, o)
	if err != nil || last == end.LastTID {
		return end.Boundary, err
	}
	for t, err := range f.Transactions(end.Position) {
		if err == nil && t.TID == last {
			end, err = repository.BoundaryOf(f, t.End(), last)
		}
		if err != nil || t.TID >= last {
			return end.Boundary, err
		}
	}
	return end.Boundary, nil
}

// lastTID returns the newest transaction of the history. It needs no recovery.key.
func (p *past) lastTID(ctx context.Context, o ContinueOptions) (filestorage.TID, error) {
	target, err := Open(p.where, o.Connect)
	if err != nil {
		return 0, err
	}
	defer target.Close()
	tids, of := append(p.forks(), p.newest.Data.LastTID), p.head()
	for first := max(0, of.Number-1); of.Number >= first; of.Number-- { // the journal before may continue the head
		last, err := repository.LastInJournal(ctx, target, of)
		if err != nil {
			return 0, err
		}
		tids = append(tids, last)
	}
	return slices.Max(tids), nil
}
