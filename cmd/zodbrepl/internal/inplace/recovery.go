package inplace

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// Recovery is the recovery of one database into its configured Data.fs.
type Recovery struct {
	options recovery.Options
	data    string // options.Output
	command Command
	backup  *round.Master
	at      string // Options.At
	hasHook bool

	point  *moment.Value   // of the recovery; nil: a person is asked for it
	intent rollback.Intent // of this run, or of the interrupted one that it continues
	unlock func() error    // releases ZODB's lock; nil: it is not held

	hasIntent bool // the intent may be on disk
	// isUnfinished: this run or an earlier one may have replaced Data.fs, so the intent must outlast a failure.
	isUnfinished   bool
	wasInterrupted bool // an earlier run has left its intent
	// isInUse: an interrupted run has replaced Data.fs, and a server has committed there since, as after a reboot.
	isInUse bool
	isDone  bool // ZEO may start, and any backup does what is left, so the intent ends also after a failure

	uncompared *moment.Value // the recovery point whose blobs compareBlobs reads; nil: there is nothing to read

	isRehearsal bool       // the run only locates the recovery point
	stale       *staleHost // nil: no target has backups that Data.fs is missing
}

// New refuses a standby, and reads the intent of an interrupted run. It changes no data.
func New(ctx context.Context, o Options) (*Recovery, error) {
	p := &Recovery{options: o.Recovery, data: o.Recovery.Output, command: o.Command, at: o.At, hasHook: o.HasHook}
	st, _, err := node.ReadState(ctx, p.data)
	if err != nil {
		return nil, err
	}
	if st.Role == node.Standby {
		return nil, fault.New(fault.Refused, "%s is a standby, which follows its master", p.data).
			Keeping("nothing was changed").
			Remedy("run this command on the master: this standby follows by itself\n"+
				"if the master is lost, first make this host the master: %s", fault.Run("promote"))
	}

	master, err := o.Backup()
	if err != nil {
		return nil, err
	}
	master.IsInPlace = true
	if p.backup, err = round.New(ctx, master); err != nil {
		return nil, err
	}
	if p.options.Blobs == "" && !p.options.NoBlobs { // the last backup may have had them
		p.options.Blobs = p.backup.Backup.Blobs.Directory
	}
	p.takeOverIntent(ctx)
	return p, nil
}

// SetConsole changes where the recovery and its backups are logged.
func (p *Recovery) SetConsole(c round.Console) {
	p.options.Log = c.Logger()
	p.backup.SetConsole(c)
}

// Run recovers a database that is in no Group, and releases ZODB's lock. The result may come with an error, and is nil
// if Data.fs was not recovered.
func (p *Recovery) Run(ctx context.Context) (_ *Result, err error) {
	if p.point, err = readPoint(ctx, p); err != nil {
		return nil, err
	}

	defer p.release()
	result, err := p.run(ctx)
	if err == nil && !p.options.DryRun {
		references.WarnOfMisfit(ctx, p.options.DB, p.data, p.options.Log)
	}
	if p.isDone || !p.isUnfinished {
		p.withdraw(ctx)
	}
	return result, err
}

// run leaves ZODB's lock and the intent to its caller. A crash leaves, at each point:
//
//	rollback intended    the intent, beside Data.fs
//	commits saved        the last commits in the repository
//	rollback planned     an intent with the exact recovery point; then what restore.Recover or restore.CutBack leaves
//	recovered in place   a Data.fs that backups refuse if work was undone; then what clientcache.Expire leaves
//	rollback pending     a Data.fs on which ZEO may start, and the consent with which any backup records the rollback
//	history continued    a repository that continues the log of a target that was ahead
//	rollback shipped     its full backup in every copy; before that, what a backup leaves
//
// The next run with the same --at takes the recovery point from the intent, and repeats all steps. Those that are done
// change nothing.
func (p *Recovery) run(ctx context.Context) (*Result, error) {
	if p.options.DryRun {
		return p.foresee(ctx)
	}
	if err := p.begin(ctx); err != nil {
		return nil, err
	}
	resume, err := round.StopBackups(ctx, p.data, p.backup.Repository, "recover --in-place")
	if err != nil {
		return nil, err
	}
	defer resume()

	if p.isInUse {
		return nil, p.recordOnly(ctx)
	}
	if err := p.examineTargets(ctx); err != nil {
		return nil, err
	}
	unsaved, err := p.saveLastCommits(ctx)
	if err != nil {
		return nil, err
	}
	crashpoint.At(ctx, "commits saved")

	doc, err := p.plan(ctx, unsaved)
	if err != nil {
		return nil, err
	}
	crashpoint.At(ctx, "rollback planned")

	wasCurrent := p.stale == nil && !p.wasInterrupted &&
		(p.hasSaved(ctx) || rollback.ReadPending(ctx, p.data).IsUnrecorded())
	isChanged, flaw := p.replace(ctx, &doc) // flaw is that of a recovery that has written Data.fs
	if flaw != nil && doc.LastTID == 0 {
		return nil, withUnsaved(flaw, unsaved)
	}
	crashpoint.At(ctx, "recovered in place")

	if isChanged || !wasCurrent {
		doc.IsRollback = p.isRollback(ctx, doc)
		if err := p.settle(ctx, doc.IsRollback); err != nil {
			return &doc, errors.Join(err, flaw)
		}
	}
	if err := p.record(ctx, doc); err != nil {
		return &doc, errors.Join(err, flaw)
	}
	crashpoint.At(ctx, "rollback shipped")
	return &doc, errors.Join(flaw, p.report(ctx, doc))
}

// begin keeps servers from Data.fs, and records the intent. It may be called again.
func (p *Recovery) begin(ctx context.Context) (err error) {
	if p.unlock != nil {
		return nil
	}
	if err := durable.MustBeMounted(p.data); err != nil {
		return err
	}
	p.unlock, err = filestorage.HoldLock(p.data)
	if locked, ok := errors.AsType[*filestorage.LockedError](err); ok {
		return fault.New(fault.Busy, "a server is running on %s", p.data).Because(locked).
			Keeping("nothing was changed").
			Remedy("stop ZEO, and run this command again\nto see what it would undo, add --dry-run")
	}
	if err != nil {
		return node.LockRefusal(ctx, p.data, err)
	}

	if p.isInUse {
		return nil
	}
	if !p.wasInterrupted {
		p.intent = rollback.NewIntent(ctx, p.data)
	}
	err = p.intend()
	crashpoint.At(ctx, "rollback intended")
	return err
}

// release lets the server start.
func (p *Recovery) release() {
	if p.unlock != nil {
		_ = p.unlock() // the lock ends with the process, and its file does no harm
		p.unlock = nil
	}
}

// isLost reports whether Data.fs is known to be missing or empty.
func (p *Recovery) isLost() bool {
	fi, err := os.Lstat(p.data)
	return errors.Is(err, fs.ErrNotExist) || err == nil && fi.Size() == 0
}

// plan fixes the recovery point, shows what it undoes, and records that in the intent. unsaved is the failure of the
// last backup.
func (p *Recovery) plan(ctx context.Context, unsaved error) (doc Result, err error) {
	if p.point == nil {
		at, err := p.command.AskPoint(ctx)
		if err != nil {
			return doc, err
		}
		p.point = &at
	}
	// Only a backup replaces damaged bytes, and --at latest asks for the newest backup.
	mayCut := unsaved != nil && !errors.Is(unsaved, fault.Corrupt) && (!p.point.Latest || p.point.Before)
	seen, err := p.locate(ctx, mayCut)
	if err != nil {
		return doc, err
	}

	doc = Result{RecoverResult: seen.RecoverResult, IsUnsaved: seen.isUnsaved}
	doc.findUndone(ctx, p.command, doc.LastTID)
	p.command.ShowPlan(doc)

	if p.intent.After == (history.Name{}) || doc.Undone == nil || doc.UndoesWork() { // else it is that of the rollback
		p.intent.After = p.ownLog(ctx).Hint().Head.Name
	}
	givesUpUnsaved := unsaved != nil && p.options.Discard && p.stale == nil
	if givesUpUnsaved && doc.UndoesWork() && doc.Undone.LastTID > p.lastSaved(ctx) || p.undoesJournal(ctx, doc) {
		p.intent.HasUnsaved = true
	}
	if earlier := rollback.ReadPending(ctx, p.data); earlier != nil && earlier.HasUnsaved { // it may be replaced
		p.intent.HasUnsaved = true
	}
	return doc, p.intend()
}
