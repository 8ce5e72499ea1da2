package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// run is one turn of a round on one copy. It chooses the share of the work, and keeps the record of the round.
type run struct {
	*scope
	Result
	pool     *donorPool
	settler  *settler
	record   auditstate.Record
	findings *finding.Record // as they were before the turn
	isRetry  bool            // see Occasion.Retries

	unlocked   error // why the locks are not known to hold; the round goes on
	uncompared error // see compareEntries; the round goes on
	// beforeDoubt is the cursor before the first file that has failed its check in Read; nil: none has.
	beforeDoubt *string
}

func newRun(sc *scope, record auditstate.Record) *run {
	pool := &donorPool{scope: sc}
	return &run{scope: sc, pool: pool, settler: newSettler(sc, pool), record: record}
}

// do runs a turn, and records its result. The findings come before the record, which ends the round.
func (r *run) do(ctx context.Context, turn func(context.Context) error) Result {
	lock, err := r.of.Lock(ctx, string(r.depth))
	if err != nil {
		return Result{Failure: err}
	}
	defer lock.Close()
	r.record = r.of.Read(ctx, r.depth)
	if r.depth == auditstate.Present && r.record.Copy == "" { // there is no record yet
		r.record.UsedSince = r.now
	}
	err = r.mustBeMounted(ctx)
	isAway := err != nil
	if !isAway {
		r.findings = finding.Open(ctx, "", r.Place)
		if err = r.attempt(ctx, turn); heal.IsLost(err) { // a prune has removed a list that was being read
			err = r.attempt(ctx, turn)
		}
	}
	r.Healed = r.settler.restorer.healed()
	r.settler.restorer.reportHealing(ctx)
	if r.Failure = cmp.Or(ctx.Err(), err); ctx.Err() != nil || errors.Is(err, fault.Busy) ||
		errors.Is(err, ErrUnused) {
		return r.Result
	}
	r.Failure = cmp.Or(err, r.recordFindings(ctx), r.settler.vanished, r.unlocked, r.uncompared,
		r.handOver())
	crashpoint.At(ctx, "turn taken")
	rec := &r.record
	if rec.Tried, rec.Failure = r.now, ""; r.Failure != nil {
		rec.Failure = fault.Line(r.Failure)
	}
	rec.WasAway = isAway || errors.Is(r.Failure, fault.Unreachable) || errors.Is(err, fault.Absent) ||
		errors.Is(err, errNoLog)
	r.notePutOff()
	if r.IsComplete {
		if !rec.Round.HasFault {
			r.removeKept(ctx)
			rec.Since, rec.IsPartial = rec.Round.Began, rec.Round.IsPartial
			r.endEmptied(ctx)
		}
		rec.Round = auditstate.Round{}
		damagereport.DropEmptied(ctx, r.Repository, r.of.ID())
	}
	r.Failure = cmp.Or(r.Failure, r.of.Write(ctx, r.depth, *rec))
	if r.Healed > 0 && r.Failure == nil && r.settler.damage() == nil { // two damaged copies must not wake each other
		r.wakeDamaged(ctx)
	}
	return r.Result
}

// attempt runs a turn once, and keeps in the record that its chains wait for a mount.
func (r *run) attempt(ctx context.Context, turn func(context.Context) error) error {
	r.settler.isPostponed = false
	err := turn(ctx)
	if r.settler.isPostponed {
		r.record.IsPostponed = r.depth == auditstate.Present
	}
	return err
}

// recordFindings sets the Damage of the result, and updates the findings of the copy.
func (r *run) recordFindings(ctx context.Context) error {
	found := r.settler.assess()
	r.Damage = found.damage()

	rp := reporter{scope: r.scope, found: found, damage: r.Damage, findings: r.findings, record: &r.record,
		isComplete: r.IsComplete}
	err := rp.recordFindings(ctx)
	if err != nil && r.isFollowed {
		r.goOnWithoutFindings(err)
		return nil
	}
	return err
}

// handOver returns the failure of a turn that leaves damage because one of the Others could not be read. Its job may
// have the credentials, and repeats a failed turn at once.
func (r *run) handOver() error {
	unasked := r.pool.unasked.Load()
	if unasked == nil || r.Damage == nil || r.isRetry || r.depth != auditstate.Present || !r.IsOwn {
		return nil
	}
	r.record.Round, r.record.Due, r.IsComplete = auditstate.Round{}, r.now.Add(-Spread), false
	return fault.New(nil, "a target that may have the lost files cannot be read").Because(*unasked)
}

// notePutOff keeps in the record since when the rounds have left files unrestored, for lack of space or of a source.
func (r *run) notePutOff() {
	switch rec := &r.record; {
	case r.settler.hasPutOff(), r.Damage != nil:
		rec.PutOff = cmp.Or(rec.PutOff, r.now)
	case r.IsComplete && !rec.Round.HasFault:
		rec.PutOff = time.Time{}
	}
}

// removeKept ends the replaced files of a copy in which a whole round has found no fault. A failure keeps them until
// the next round, or for good if the account may not delete.
func (r *run) removeKept(ctx context.Context) {
	if !r.MayWrite || r.depth != auditstate.Present {
		return
	}
	err := heal.RemoveKept(ctx, r.Place, r.now)
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		r.Log.Info("old files in damaged/ were not removed", "repository", r.Place, "err", err)
	}
}
