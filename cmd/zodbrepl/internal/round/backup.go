package round

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// Result describes a backup and its shipment.
type Result struct {
	incremental.BackupResult
	Ship     []transport.TargetResult `json:"ship,omitempty"`
	Name     string                   `json:"moment_name,omitempty"`
	NamedTID filestorage.TID          `json:"named_tid,omitzero"`

	IsByLive        bool `json:"-"` // a live backup has done the work
	HasFailedToShip bool `json:"-"` // the shipment has failed, and nothing before it
}

// outcome returns the Outcome of a run that has ended with err.
func (r Result) outcome(err error) Outcome {
	o := Outcome{Shipped: r.Ship, BackupErr: err}
	o.IsBackedUp = err == nil || r.HasFailedToShip && !errors.Is(err, fault.Refused)
	if r.Action != "" {
		o.ShipErr = err
	}
	return o
}

// BackUp makes one increment that the targets can take, if anything is new. It records a pending rollback. The caller
// must keep live backups from running.
func (m *Master) BackUp(ctx context.Context) (incremental.BackupResult, error) {
	return m.backUp(ctx, m.Backup)
}

// backUp is BackUp with other options. Every increment of a master is made here.
func (m *Master) backUp(ctx context.Context, o incremental.BackupOptions) (incremental.BackupResult, error) {
	pending := rollback.ReadPending(ctx, m.DB.Data)
	if pending.IsUnrecorded() {
		o = pending.Consent(o)
	}

	var res incremental.BackupResult
	o, err := m.prepare(ctx, o)
	if err == nil {
		res, err = node.Backup(ctx, o)
	}
	if err == nil {
		m.noteRecorded(ctx, pending)
		m.removeLapsedIntent(ctx)
	}
	m.audit.BackedUp(ctx, err)
	return res, err
}

// prepare makes the repository ready for an increment that continues the history of the targets.
func (m *Master) prepare(ctx context.Context, o incremental.BackupOptions) (incremental.BackupOptions, error) {
	if err := m.DB.RefuseTarget(ctx); err != nil {
		return o, err
	}
	m.audit.Prepare(ctx)

	c := m.ContinueOptions(ctx)
	c.Adopt = o.Adopt && !m.isStandby() // node.Backup refuses a standby, and its repository must stay as it is
	c.Replaced = o.Replaced
	o, err := transport.Prepare(ctx, c, o)
	return o, app.Keeping(err, "nothing was backed up")
}

// BackUpAndShip makes an increment, gives it the name, and ships it. If a target can continue only with a full backup,
// it makes and ships that too. The caller must keep live backups from running.
func (m *Master) BackUpAndShip(ctx context.Context) (Result, error) {
	return m.backUpAndShip(ctx, incremental.DueFull{})
}

// backUpAndShip is BackUpAndShip, and makes the full backup due unless that is zero.
func (m *Master) backUpAndShip(ctx context.Context, due incremental.DueFull) (res Result, err error) {
	if res.BackupResult, err = m.backUpWithProgress(ctx, due); err != nil {
		return res, err
	}
	if !m.ExpectsFull {
		warnOfFull(m.log(), res.BackupResult)
	}
	unnamed := m.giveName(ctx, &res)

	if len(m.targets) > 0 {
		res.Ship, err = m.Ship(ctx)
	} else if m.UnknownTargets != nil && hints.Targets(ctx, m.Repository) != nil {
		err = m.keepingBackup(fault.New(nil, "the targets are not known").Because(m.UnknownTargets))
	}

	if bridge := transport.Bridge(ctx, m.Repository); bridge.Reason != "" && due.Reason == "" && unnamed == nil {
		// It is made also if another target has failed, and waits neither for --full-at nor for other databases.
		var full Result
		if full, err = m.backUpAndShip(ctx, bridge); full.Action != "" {
			res = full
		}
	}
	res.HasFailedToShip = err != nil && res.Damage == nil && unnamed == nil && res.Ship != nil
	return res, cmp.Or(res.Damage, unnamed, err)
}

func (m *Master) backUpWithProgress(ctx context.Context, due incremental.DueFull) (res incremental.BackupResult,
	err error) {
	o := m.Backup
	o.Due = due
	var done func()
	o.Progress, o.Blobs.Progress, done = m.Console.SiteProgress("backup")
	defer done()

	err = m.retryWhileLocked(ctx, func() (err error) {
		m.deltaBeforeFull(ctx, o)
		res, err = m.backUp(ctx, o)
		return err
	})
	return res, err
}

// backUpWithDueFull makes and ships a delta, and then the full backup that the policy asks for. In a Group, the first
// run of a database makes only the delta.
func (m *Master) backUpWithDueFull(ctx context.Context) (res Result, err error) {
	due := m.Group.chosenFull()
	if due.Reason == "" {
		if res, err = m.BackUpAndShip(ctx); err != nil || res.Due.Reason == "" {
			return res, err
		}
		if m.Group != nil {
			m.Group.proposeFull(m.DB.Name, res.Due)
			return res, nil
		}
		due = res.Due
	}

	full, err := m.backUpAndShip(ctx, due)
	if full.Action != "" {
		res = full
	}
	if err != nil {
		err = fault.New(nil, "the full backup that was due (%s) failed", due.Reason).Because(err).
			Keeping("all transactions are backed up in the existing chain")
	}
	return res, err
}

// warnOfFull warns of a full backup that nobody asked for and no pack explains, so that cron's mail reports it.
func warnOfFull(log *slog.Logger, r incremental.BackupResult) {
	if r.Action == string(history.Full) && r.Unasked && !r.AfterPack {
		log.Warn("a new full backup was made", "increment", r.File, "reason", r.Reason)
	}
}

// unmountedRepository returns the error of a backup that went to the disk below the mount point of the repository. A
// refusal would have left the targets without it.
func unmountedRepository(ctx context.Context, repo backend.Dir) error {
	point := auditstate.OfOwn(repo).MissingMount(ctx)
	if point == "" {
		return nil
	}
	return fault.New(nil, "the repository %s is not mounted", repo).
		Keeping("the backup is on the disk below %s, and in each target", point).
		Remedy("%s", triage.Unmounted(point, repo.String()).Next)
}
