package inplace

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/filestorage"
	"zodbrepl/restore"
	"zodbrepl/restore/browse/period"
)

// Result describes the recovery that was made, or in a dry run would be made.
type Result struct {
	restore.RecoverResult
	IsRollback bool        `json:"is_rollback,omitempty"`
	Undone     *UndoneWork `json:"undone,omitempty"`        // nil: the old Data.fs cannot be read
	Standbys   []string    `json:"standby_hosts,omitempty"` // that follow the rollback

	IsUnsaved bool `json:"-"` // only Data.fs has the recovery point
	IsKept    bool `json:"-"` // the old Data.fs, and not the backups, has the undone work
}

// UndoneWork is what the old Data.fs has after the recovery point.
type UndoneWork struct {
	Transactions int64           `json:"transaction_count"`
	LastTID      filestorage.TID `json:"last_tid,omitzero"`
	Work         *period.Work    `json:"lost_work,omitempty"`
}

// UndoesWork reports whether a transaction that is not empty is known to be undone.
func (d Result) UndoesWork() bool { return d.Undone != nil && d.Undone.Transactions > 0 }

// findUndone reads the output before it is replaced. since is the last transaction that stays; 0 if that is not known.
func (d *Result) findUndone(ctx context.Context, c Command, since filestorage.TID) {
	if since == 0 {
		return
	}
	u, err := countAfter(ctx, d.Output, since)
	if err != nil {
		return
	}
	if u.Transactions > 0 {
		u.Work = c.FindLostWork(ctx, d.Output, since)
	}
	d.Undone = &u
}

// countAfter leaves out empty transactions, which are no work.
func countAfter(ctx context.Context, data string, since filestorage.TID) (u UndoneWork, err error) {
	err = datafs.WalkBack(ctx, data, func(t filestorage.Transaction) bool {
		if t.TID > since && !t.IsEmpty() {
			u.Transactions++
			u.LastTID = max(u.LastTID, t.TID)
		}
		return t.TID > since
	})
	return u, err
}

// foresee is the dry run. It takes no lock, so a server may be running.
func (p *Recovery) foresee(ctx context.Context) (*Result, error) {
	if p.isInUse {
		return nil, p.inUse().Keeping("nothing was changed").
			Remedy("run this command without --dry-run: it finishes that recovery, keeps these commits, and " +
				"names the ways to undo them")
	}
	if err := p.examineTargets(ctx); err != nil {
		return nil, err
	}
	seen, err := p.locate(ctx, true)
	if err != nil {
		return nil, err
	}

	doc := Result{RecoverResult: seen.RecoverResult, IsUnsaved: seen.isUnsaved}
	doc.findUndone(ctx, p.command, doc.LastTID)
	doc.Newest = doc.Newest && (p.stale != nil || !doc.UndoesWork()) // the real run backs that work up first
	doc.IsRollback = p.isRollback(ctx, doc)
	return &doc, p.command.Report(doc)
}

// report adds the standbys that follow a rollback, and shows the result.
func (p *Recovery) report(ctx context.Context, doc Result) error {
	if doc.IsRollback {
		doc.Standbys = p.standbyHosts(ctx)
	}
	return p.command.Report(doc)
}
