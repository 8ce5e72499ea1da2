package inplace

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/restore/browse/period"
)

// Options describe the recovery of one database. Only At and HasHook are optional.
type Options struct {
	Recovery recovery.Options // its Output is the configured Data.fs
	// Backup returns the options of the backups before and after the recovery. It is not called on a standby.
	Backup  func() (round.Options, error)
	Command Command

	At      string // the recovery point as it was typed, by which a repetition of an interrupted run is recognised
	HasHook bool   // a hook runs before the recovery, and may stop the server
}

// Command is the command that runs a recovery. It has the recovery point, and shows the results.
type Command interface {
	// ReadPoint returns the value of Options.At.
	ReadPoint(context.Context) (moment.Value, error)
	// MayAsk reports whether a person chooses the recovery point, with AskPoint, after the last commits are backed up.
	MayAsk() bool
	AskPoint(context.Context) (moment.Value, error)
	// IsOfOtherDatabase reports whether another database of the site is known to have a transaction.
	IsOfOtherDatabase(context.Context, filestorage.TID) bool
	// FindLostWork is lostwork.Find, with any progress bar.
	FindLostWork(ctx context.Context, data string, since filestorage.TID) *period.Work

	// ShowPlan shows what will be undone, before Data.fs is replaced.
	ShowPlan(Result)
	// Report shows the result of a dry run, or of a recovery that is recorded in the backups.
	Report(Result) error
	// SuggestPoint makes suggested commands repeat a recovery point in this form.
	SuggestPoint(moment.Value)
	// Explain completes the suggested commands of an error.
	Explain(error) error
}
