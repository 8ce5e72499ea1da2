package round

import (
	"context"
	"errors"
	"io/fs"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/live"
)

// IsRolledBack reports whether Data.fs is known to be missing the last transaction that the repository has of it.
func (m *Master) IsRolledBack(ctx context.Context) bool {
	saved, err := live.ReadSaved(ctx, m.Repository, m.DB.Data)
	if err != nil || saved.Journal.LastTID == 0 { // the backup reports it
		return false
	}
	f, closer, err := filestorage.Open(m.DB.Data)
	if err != nil {
		return false
	}
	defer closer.Close()
	has, isPacked, err := repository.Keeps(ctx, f, saved.Journal.LastTID)
	return err == nil && !has && !isPacked
}

// noteRecorded follows an increment. pending is the record as it was before, and may be nil. After a crash before
// this call, the next increment has the consent too, which at worst makes one more full backup.
func (m *Master) noteRecorded(ctx context.Context, pending *rollback.Pending) {
	if !pending.IsUnrecorded() {
		return
	}
	r := *pending
	crashpoint.At(ctx, "rollback recorded")
	if !r.HasUnsaved || len(m.DB.Configured.Targets)+len(m.targets) == 0 {
		m.endRollback(ctx)
		return
	}
	r.IsRecorded = true
	if err := r.Write(m.DB.Data); err != nil {
		m.log().Warn("cannot note that the rollback is recorded", "data", m.DB.Data, "err", err)
	}
}

// noteShipped follows a shipment that has reached every target. r is the record as it was before, and may be nil.
func (m *Master) noteShipped(ctx context.Context, r *rollback.Pending) {
	if r != nil && r.IsRecorded {
		m.endRollback(ctx)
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
		s.lastTID = r.LastTID
		s.reached = map[string]bool{}
	}
	s.reached[target] = true
	return len(s.reached) == s.targets
}

// endRollback removes the records of a recovery in place. That command removes its intent itself.
func (m *Master) endRollback(ctx context.Context) {
	var err error
	if !m.IsInPlace {
		err = rollback.RemoveIntent(ctx, m.DB.Data, m.Repository)
	}
	err = errors.Join(err, durable.Remove(m.DB.Data+rollback.PendingExt))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.log().Warn("cannot remove the record of a rollback that is backed up", "file", m.DB.Data+rollback.PendingExt,
			"err", err, "next", "remove that file")
	}
}

// removeLapsedIntent follows an increment. Data.fs and the repository, which show the lapse, may be lost later.
func (m *Master) removeLapsedIntent(ctx context.Context) {
	n, ok, _ := rollback.ReadIntent(ctx, m.DB.Data, m.Repository) // no recovery uses one that cannot be read
	if !ok || m.IsInPlace || datafs.LastWork(ctx, m.DB.Data) <= n.Horizon {
		return
	}
	if err := rollback.RemoveIntent(ctx, m.DB.Data, m.Repository); err != nil {
		m.log().Warn("cannot remove the record of an earlier recovery", "file", m.DB.Data+rollback.IntentExt,
			"err", err, "next", "remove that file")
	}
}
