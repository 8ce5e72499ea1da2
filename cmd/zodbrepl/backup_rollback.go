package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"sync"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

const (
	pendingExt    = ".zodbrepl-rollback"
	pendingFormat = 1
	maxPending    = 4 << 10
)

// pendingRollback is the consent of --replaced that a recovery in place leaves for the next backup. It is beside
// Data.fs, since the repository may be full or read-only, and it holds only for the Data.fs that has LastTID.
type pendingRollback struct {
	Format  int             `json:"format"`
	LastTID filestorage.TID `json:"last_tid"` // the last of the empty transactions that end the rollback
	// HasUnsaved: the journal of a target may have undone commits that are in no increment. So the shipments need the
	// consent too, and the record stays until each target has the rollback.
	HasUnsaved bool `json:"has_unsaved,omitempty"`
	// NeedsFull: a standby may have such commits. It follows only a rollback that is recorded in a full backup.
	NeedsFull  bool `json:"needs_full,omitempty"`
	IsRecorded bool `json:"is_recorded,omitempty"` // in the repository
}

// readPendingRollback returns nil if there is no record, or if Data.fs was replaced again since. A record that cannot
// be read gives no consent, so the backup refuses and names --replaced.
func readPendingRollback(ctx context.Context, data string) *pendingRollback {
	var r pendingRollback
	content, err := durable.ReadFile(data+pendingExt, maxPending)
	if err != nil || strictjson.DecodeKnown(content, &r) != nil || r.Format != pendingFormat {
		return nil
	}
	if has, isPacked := keeps(ctx, data, r.LastTID); !has && !isPacked {
		return nil
	}
	return &r
}

// keeps is repository.Keeps for a path. A file that cannot be read has no transaction.
func keeps(ctx context.Context, data string, tid filestorage.TID) (has, isPacked bool) {
	f, closer, err := filestorage.Open(data)
	if err != nil {
		return false, false
	}
	defer closer.Close()
	has, isPacked, err = repository.Keeps(ctx, f, tid)
	return has && err == nil, isPacked && err == nil
}

func (r pendingRollback) write(data string) error {
	r.Format = pendingFormat
	content, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = durable.WriteFile(data+pendingExt, data, append(content, '\n'))
	}
	if err != nil {
		return fault.Unwritable(data+pendingExt, err, "run this command again")
	}
	return nil
}

// isUnrecorded reports whether the next increment records the rollback. r may be nil.
func (r *pendingRollback) isUnrecorded() bool { return r != nil && !r.IsRecorded }

// coversJournals reports whether a journal may be set aside. r may be nil.
func (r *pendingRollback) coversJournals() bool { return r != nil && (r.HasUnsaved || !r.IsRecorded) }

// consent returns the options of the increment that records the rollback.
func (r *pendingRollback) consent(o incremental.BackupOptions) incremental.BackupOptions {
	o.Replaced = true
	o.Rollback = r.NeedsFull
	o.Full = o.Full || r.NeedsFull
	return o
}

// noteRecorded follows the increment that has recorded a rollback. After a crash before it, the next increment has the
// consent too, which at worst makes one more full backup.
func (b *backup) noteRecorded(ctx context.Context, r pendingRollback) {
	crashpoint.At(ctx, "rollback recorded")
	if !r.HasUnsaved || len(b.DB.Configured.Targets)+len(b.targets) == 0 {
		b.endRollback(ctx)
		return
	}
	r.IsRecorded = true
	if err := r.write(b.Data); err != nil {
		b.base.Log.Warn("cannot note that the rollback is recorded", "data", b.Data, "err", err)
	}
}

// noteShipped follows a shipment that has reached every target. r is the record as it was before, and may be nil.
func (b *backup) noteShipped(ctx context.Context, r *pendingRollback) {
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
func (s *shippedRollback) add(r *pendingRollback, target string) bool {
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
		err = removeIntent(ctx, b.Data, b.base.Repository)
	}
	if err = errors.Join(err, durable.Remove(b.Data+pendingExt)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.base.Log.Warn("cannot remove the record of a rollback that is backed up", "file", b.Data+pendingExt,
			"err", err, "next", "remove that file")
	}
}
