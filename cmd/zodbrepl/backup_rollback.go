package main

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
)

// noteRecorded follows the increment that has recorded a rollback. After a crash before it, the next increment has the
// consent too, which at worst makes one more full backup.
func (b *backup) noteRecorded(ctx context.Context, r rollback.Pending) {
	crashpoint.At(ctx, "rollback recorded")
	if !r.HasUnsaved || len(b.DB.Configured.Targets)+len(b.targets) == 0 {
		b.endRollback(ctx)
		return
	}
	r.IsRecorded = true
	if err := r.Write(b.Data); err != nil {
		b.base.Log.Warn("cannot note that the rollback is recorded", "data", b.Data, "err", err)
	}
}

// noteShipped follows a shipment that has reached every target. r is the record as it was before, and may be nil.
func (b *backup) noteShipped(ctx context.Context, r *rollback.Pending) {
	if r != nil && r.IsRecorded {
		b.endRollback(ctx)
	}
}

// shippedRollback counts the targets of a live backup that have got a rollback. Each has its own shipments.
type shippedRollback struct {
	targets int

	mu      sync.Mutex
	lastTID filestorage.TID // of that rollback
	reached map[string]bool
}

// add notes a shipment that has begun with the record r, which may be nil, and reports whether no target is left.
func (s *shippedRollback) add(r *rollback.Pending, target string) bool {
	if r == nil || !r.IsRecorded {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastTID != r.LastTID {
		s.lastTID, s.reached = r.LastTID, map[string]bool{}
	}
	s.reached[target] = true
	return len(s.reached) == s.targets
}

// endRollback removes the records of a recovery in place. That command removes its intent itself.
func (b *backup) endRollback(ctx context.Context) {
	var err error
	if !b.isInPlace {
		err = rollback.RemoveIntent(ctx, b.Data, b.base.Repository)
	}
	err = errors.Join(err, durable.Remove(b.Data+rollback.PendingExt))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.base.Log.Warn("cannot remove the record of a rollback that is backed up", "file", b.Data+rollback.PendingExt,
			"err", err, "next", "remove that file")
	}
}

// removeLapsedIntent follows an increment. Data.fs and the repository, which show the lapse, may be lost later.
func (b *backup) removeLapsedIntent(ctx context.Context) {
	n, ok, _ := rollback.ReadIntent(ctx, b.Data, b.base.Repository) // no recovery uses one that cannot be read
	if !ok || b.isInPlace || datafs.LastWork(ctx, b.Data) <= n.Horizon {
		return
	}
	if err := rollback.RemoveIntent(ctx, b.Data, b.base.Repository); err != nil {
		b.base.Log.Warn("cannot remove the record of an earlier recovery", "file", b.Data+rollback.IntentExt, "err", err,
			"next", "remove that file")
	}
}
