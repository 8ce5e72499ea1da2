package incremental

import (
	"context"

	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/locked"
	"zodbrepl/incremental/repository"
)

// isRollback reports whether a full backup records a person's word that Data.fs takes the place of the backed-up
// state. The standbys then give up what it does not have.
func (p plan) isRollback(o BackupOptions) bool {
	isContinued := p.noDelta == "" && (p.likeness == continuity.Intact || p.likeness == continuity.Presumed)
	return o.Replaced && (o.Rollback || !isContinued)
}

// markRollback gives the entry of a full backup the name of the newest rollback: its own, or the one that the chain
// of last has. last may be nil.
func markRollback(ctx context.Context, r *run, e *history.Entry, last *repository.Increment, isRollback bool) error {
	if e.Previous == nil || e.Name == (history.Name{Epoch: 1, Number: 1}) { // there is no earlier state
		return nil
	}
	if isRollback {
		e.Data.MarkRollback(e.Name)
		return nil
	}
	if last == nil {
		return nil
	}

	full, ok, err := r.dir.History.FullOf(ctx, *last.Entry)
	if ok {
		e.Data.MarkRollback(full.Data.LastRollback())
	} else if err != nil && !r.mayIgnore(err) {
		return err
	}
	return nil
}

// rememberRollback lets the run that adopts the stored file of a rollback mark it, also one without Replaced.
func rememberRollback(ctx context.Context, dir *locked.Dir, e *history.Entry) {
	if e.Data.LastRollback() == e.Name {
		dir.Hint.Rollback = e.Data.File
		dir.Remember(ctx)
	}
}
