package rollback

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

const (
	// IntentExt follows the path of Data.fs in the name of an Intent.
	IntentExt    = ".zodbrepl-in-place"
	intentFormat = 1
	maxIntent    = 16 << 10
	// ReleasedIntent is where 1.x has the same record, in the repository. Its copies in the targets are never read.
	ReleasedIntent = "findings/rollback.notice"
)

// Intent is the record of a recovery in place that has not ended. It is beside Data.fs, for the next run of that
// command. It lapses when a commit after its horizon is backed up.
type Intent struct {
	Format int       `json:"format"`
	Begun  time.Time `json:"announced_at"`
	// Horizon is not before any transaction that existed at the beginning, and is before every later one.
	Horizon filestorage.TID `json:"horizon_tid"`
	// After is the last entry before the rollback. It is zero while the last commits are being backed up.
	After history.Name `json:"after_entry,omitzero"`
	// Given is the recovery point as it was typed, and Exact the same in a form that means the same at any time.
	Given string `json:"given_at,omitempty"`
	Exact string `json:"exact_at,omitempty"`
	// IsLatest: Exact stands for the newest state of this database, so it is not that of the others.
	IsLatest bool `json:"is_latest,omitempty"`
	// HasUnsaved: commits are given up that are in no increment.
	HasUnsaved bool `json:"has_unsaved,omitempty"`
}

// NewIntent returns the intent of a recovery of a Data.fs that begins now.
func NewIntent(ctx context.Context, data string) Intent {
	now := clock.Now(ctx)
	last, _ := datafs.LastTID(ctx, data) // it is later than now only after a wrong clock
	return Intent{Begun: now.UTC(), Horizon: max(last, filestorage.TIDFromTime(now))}
}

// ReadIntent returns the intent that an interrupted run has left, also one that has lapsed.
func ReadIntent(ctx context.Context, data string, repo backend.Dir) (in Intent, ok bool, err error) {
	path := data + IntentExt
	content, err := durable.ReadFile(path, maxIntent)
	if errors.Is(err, fs.ErrNotExist) {
		path = repo.Path(ReleasedIntent)
		content, err = backend.ReadSmall(ctx, repo, ReleasedIntent, maxIntent)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return in, false, nil
	}
	if err != nil || len(content) == 0 {
		return in, false, err
	}

	if err := strictjson.DecodeKnown(content, &in); err != nil || in.Format != intentFormat {
		return Intent{}, false, fault.New(fault.Corrupt, "%s is not the record of a recovery", path).Because(err)
	}
	return in, true, nil
}

// Write stores the intent beside a Data.fs.
func (in Intent) Write(data string) error {
	in.Format = intentFormat
	content, err := json.MarshalIndent(in, "", "  ")
	if err == nil {
		err = durable.WriteRecord(data+IntentExt, data, append(content, '\n'))
	}
	if err != nil {
		return fault.Unwritable(data+IntentExt, err, "run this command again")
	}
	return nil
}

// RemoveIntent removes the intent, also after a signal.
func RemoveIntent(ctx context.Context, data string, repo backend.Dir) error {
	_ = repo.Remove(context.WithoutCancel(ctx), ReleasedIntent) // it is rarely there, and lapses with the next commit
	return durable.Remove(data + IntentExt)
}
