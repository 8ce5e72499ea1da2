package standby

import (
	"context"
	"errors"

	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// unusableError is the fault of an increment or of the log, not of this node: a promotion does without it.
type unusableError struct{ err error }

func (e *unusableError) Error() string { return e.err.Error() }
func (e *unusableError) Unwrap() error { return e.err }

// unusable returns the fault as one that leaves Data.fs unchanged.
func unusable(err *fault.Error) error { return &unusableError{err.Keeping(unapplied)} }

// unapplied is true also of a run that has applied the increments before.
const unapplied = "Data.fs is unchanged since the last good increment"

// unreadable returns the error of reading an entry that the log has shown, or of ctx.
func unreadable(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, fault.Corrupt), errors.Is(err, fault.Diverged):
		return &unusableError{err}
	case err != nil: // also when it is gone since: the next look finds out
		return &unusableError{node.Unreadable(err)}
	}
	return nil
}
