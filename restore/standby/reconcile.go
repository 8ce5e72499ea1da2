package standby

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// reconciliation is one attempt to make Data.fs what its state claims.
type reconciliation struct {
	local     *dataFile
	src       backend.Source // has the increment that was being applied; nil: none
	patience  time.Duration  // how long src may take to show that increment; 0: a day
	promoting bool
	noDrain   bool // transactions that a server has committed to the standby are kept
	logger    *slog.Logger
}

// reconcile compares Data.fs with its state, and finishes or cuts off the work of a run that died.
func (r reconciliation) reconcile(ctx context.Context) error {
	state := r.local.state
	applied, err := r.comparison().sound(ctx)
	if r.noDrain && errors.Is(err, fault.Diverged) {
		return r.keepForeign(err)
	}
	if errors.Is(err, errUnproven) || err == nil && r.mayBeLastCopy(ctx) {
		if err = ctx.Err(); err == nil {
			err = r.local.keepTail(state.current.Applied.Position)
		}
	}
	if err != nil || state.current.Next == nil {
		return err
	}
	// The run died before it could record which blobs it had copied.
	if b := state.current.Blobs; b != nil && applied != state.current.Applied {
		state.current.Blobs = &node.Blobs{Directory: b.Directory, ID: b.ID}
	}
	state.current.Applied = applied
	if applied.Position == 0 {
		state.current.Next = nil
		return nil
	}
	r.logger.Warn("an earlier run was interrupted while applying an increment: truncating the incomplete part",
		"data", r.local.path, "position", applied.Position)
	return r.local.cut()
}

// mayBeLastCopy reports whether an interrupted append has left a whole transaction, and no verified increment or
// journal of the source has the same bytes.
func (r reconciliation) mayBeLastCopy(ctx context.Context) bool {
	state := r.local.state
	if state.current.Next == nil || state.current.Next.Whole {
		return false
	}
	from := state.current.Applied.Position
	size, err := r.local.file.Size()
	if err != nil {
		return true
	}
	if _, found, err := r.local.file.FindCommitted(from, size); err == nil && !found {
		return false
	}
	if r.promoting { // to keep a copy is faster than to wait
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(r.patience, answerLimit))
		defer cancel()
	}
	return r.comparison().compareBytes(ctx, from, size) != nil
}

// keepForeign lets a promotion that applies nothing keep what a server has committed to the standby's Data.fs by
// mistake: from now on it counts as committed after the promotion. diverged is the reason why nobody else may go on.
func (r reconciliation) keepForeign(diverged error) error {
	state := r.local.state
	size := int64(0)
	if r.local.file != nil {
		var err error
		if size, err = r.local.file.Size(); err != nil {
			return err
		}
	}
	if state.current.Applied.Position == 0 || r.local.file == nil || r.comparison().diverges(size) != nil {
		return fault.New(fault.Diverged, "%s cannot be promoted as it is", r.local.path).Because(diverged).
			Keeping("Data.fs is unchanged").
			Remedy("if no other copy is left, start a new history with this Data.fs: move %s away, then back up "+
				"into an empty directory: %s", node.StatePath(r.local.path),
				fault.Run("backup", "-f", r.local.path, "-r", "EMPTY-DIR"))
	}
	r.logger.Warn("Data.fs has transactions that were committed here: the promotion keeps them", "data", r.local.path,
		"position", state.current.Applied.Position, "bytes", size-state.current.Applied.Position)
	st := state.current
	st.Next = nil
	st.NextTIDs = nil
	r.local.ownTail = true
	return state.write(st)
}

// comparison returns the comparison of Data.fs with its state as they are now.
func (r reconciliation) comparison() comparison {
	return comparison{data: r.local.path, state: r.local.state.current, file: r.local.file, src: r.src,
		ownTail: r.local.ownTail, patience: r.patience}
}
