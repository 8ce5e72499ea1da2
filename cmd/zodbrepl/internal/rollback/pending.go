package rollback

import (
	"context"
	"encoding/json"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

// PendingExt follows the path of Data.fs in the name of a Pending record.
const PendingExt = ".zodbrepl-rollback"

const (
	pendingFormat = 1
	maxPending    = 4 << 10
)

// Pending is the consent of --replaced that a recovery in place leaves for the next backup. It holds only
// for the Data.fs that has LastTID.
type Pending struct {
	Format  int             `json:"format"`
	LastTID filestorage.TID `json:"last_tid"` // the last of the empty transactions that end the rollback
	// HasUnsaved: the journal of a target may have undone commits that are in no increment. So the shipments need the
	// Consent too, and the record stays until each target has the rollback.
	HasUnsaved bool `json:"has_unsaved,omitempty"`
	// NeedsFull: a standby may have such commits. It follows only a rollback that is recorded in a full backup.
	NeedsFull  bool `json:"needs_full,omitempty"`
	IsRecorded bool `json:"is_recorded,omitempty"` // in the repository
}

// ReadPending returns nil if there is no record, or if Data.fs was replaced again since. A record that cannot
// be read gives no consent, so the backup refuses and names --replaced.
func ReadPending(ctx context.Context, data string) *Pending {
	var r Pending
	content, err := durable.ReadFile(data+PendingExt, maxPending)
	if err != nil || strictjson.DecodeKnown(content, &r) != nil || r.Format != pendingFormat {
		return nil
	}
	if has, isPacked := datafs.Keeps(ctx, data, r.LastTID); !has && !isPacked {
		return nil
	}
	return &r
}

// Write stores the record beside a Data.fs.
func (r Pending) Write(data string) error {
	r.Format = pendingFormat
	content, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = durable.WriteRecord(data+PendingExt, data, append(content, '\n'))
	}
	if err != nil {
		return fault.Unwritable(data+PendingExt, err, "run this command again")
	}
	return nil
}

// IsUnrecorded reports whether the next increment records the rollback. r may be nil.
func (r *Pending) IsUnrecorded() bool { return r != nil && !r.IsRecorded }

// CoversJournals reports whether a journal may be set aside. r may be nil.
func (r *Pending) CoversJournals() bool { return r != nil && (r.HasUnsaved || !r.IsRecorded) }

// Consent returns the options of the increment that records the rollback.
func (r *Pending) Consent(o incremental.BackupOptions) incremental.BackupOptions {
	o.Replaced = true
	o.Rollback = r.NeedsFull
	o.Full = o.Full || r.NeedsFull
	return o
}
