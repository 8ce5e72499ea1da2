package main

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/strictjson"
)

const (
	intentExt    = ".zodbrepl-in-place"
	intentFormat = 1
	maxIntent    = 16 << 10
	// releasedIntent is where 1.x has the same record, in the repository. Its copies in the targets are never read.
	releasedIntent = "findings/rollback.notice"
)

// intent is the record of a recovery in place that has not ended. It is beside Data.fs, and only the next run of that
// command reads it.
type intent struct {
	Format int       `json:"format"`
	Begun  time.Time `json:"announced_at"`
	// Horizon is not before any transaction that existed at the beginning, and is before every later one.
	Horizon filestorage.TID `json:"horizon_tid"`
	// After is the last entry before the rollback. It is zero while the last commits are being backed up.
	After history.Name `json:"after_entry,omitzero"`
	// Given is the recovery point as it was typed, and Exact the same in a form that means the same at any time.
	Given string `json:"given_at,omitempty"`
	Exact string `json:"exact_at,omitempty"`
}

// newIntent returns the intent of a recovery of a Data.fs that begins now.
func newIntent(ctx context.Context, data string) intent {
	now := clock.Now(ctx)
	last, _ := lastOf(ctx, data) // it is later than now only after a wrong clock
	return intent{Begun: now.UTC(), Horizon: max(last, filestorage.TIDFromTime(now))}
}

// readIntent returns the intent that an interrupted run has left, also one that has lapsed.
func readIntent(ctx context.Context, data string, repo backend.Dir) (in intent, ok bool, err error) {
	path := data + intentExt
	content, err := durable.ReadFile(path, maxIntent)
	if errors.Is(err, fs.ErrNotExist) {
		path = repo.Path(releasedIntent)
		content, err = backend.ReadSmall(ctx, repo, releasedIntent, maxIntent)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return in, false, nil
	}
	if err != nil || len(content) == 0 {
		return in, false, err
	}

	if err := strictjson.DecodeKnown(content, &in); err != nil || in.Format != intentFormat {
		return intent{}, false, fault.New(fault.Corrupt, "%s is not the record of a recovery", path).Because(err)
	}
	return in, true, nil
}

func (in intent) write(data string) error {
	in.Format = intentFormat
	content, err := json.MarshalIndent(in, "", "  ")
	if err == nil {
		err = durable.WriteFile(data+intentExt, data, append(content, '\n'))
	}
	if err != nil {
		return fault.Unwritable(data+intentExt, err, "run this command again")
	}
	return nil
}

// removeIntent also works after a signal.
func removeIntent(ctx context.Context, data string, repo backend.Dir) error {
	_ = repo.Remove(context.WithoutCancel(ctx), releasedIntent) // it is rarely there, and lapses with the next commit
	return durable.Remove(data + intentExt)
}
