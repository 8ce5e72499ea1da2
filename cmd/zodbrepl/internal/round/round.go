package round

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/incremental"
	"zodbrepl/transport"
)

// RunBackup is the round of the command backup. It calls report before the upkeep, which may take hours. The result
// has no Action if nothing was backed up.
func RunBackup(ctx context.Context, o Options, report func(Result) error) (Result, error) {
	m, err := New(ctx, o)
	if err != nil {
		return Result{}, err
	}

	res, err := m.backUpWithLock(ctx)
	if res.Action == "" && m.heal(ctx, err) {
		res, err = m.backUpWithLock(ctx)
	}
	if res.HasFailedToShip && m.heal(ctx, err) {
		res.Ship, err = m.Ship(ctx)
	}
	outcome := res.outcome(err)
	if res.Action != "" {
		err = cmp.Or(err, report(res))
	}

	failure := m.Upkeep(ctx, outcome)
	if err != nil || failure != nil {
		return res, cmp.Or(err, failure)
	}
	return res, unmountedRepository(ctx, m.Repository)
}

// RunShip is the round of the command ship. The results are nil if no shipment has begun.
func RunShip(ctx context.Context, o Options, s ShipOptions, report func([]transport.TargetResult) error) (
	[]transport.TargetResult, error) {
	m, err := newShipper(ctx, o, s)
	if err != nil {
		return nil, err
	}

	results, err := m.ship(ctx)
	if results != nil && m.heal(ctx, err) {
		results, err = m.ship(ctx)
	}
	if results == nil {
		return nil, err
	}
	if s.All {
		err = errors.Join(err, m.older.Send(ctx, results))
	}
	outcome := Outcome{Shipped: results, ShipErr: err}
	err = cmp.Or(err, report(results))

	failure := m.Upkeep(ctx, outcome)
	return results, cmp.Or(err, failure)
}

// RunRepozo is the round of repozo --backup, which has no targets and no retention policy.
func RunRepozo(ctx context.Context, o Options, report func(incremental.BackupResult)) error {
	m, err := newRepozo(ctx, o)
	if err != nil {
		return err
	}

	if m.Backup.KillOld { // that prune is a part of the backup
		m.auditBeforeKillOld(ctx)
	}
	res, err := m.backUpOrBeginAnew(ctx)
	if err != nil {
		return err
	}
	report(res)

	return cmp.Or(res.Damage, m.Upkeep(ctx, Outcome{IsBackedUp: true}))
}

// heal reports whether a step that has ended with err is to be repeated: damage may have caused the error, and the
// audit has now healed a copy. The caller must hold no lock of a backup.
func (m *Master) heal(ctx context.Context, err error) bool {
	if !auditor.MayBeDamage(err) || m.Group.isInterim() {
		return false
	}
	stop := m.replaceTimer(ctx)
	defer stop()
	return m.audit.Turn(ctx).HasHealed
}

// job is a part of the upkeep. Each one finds out from this host's files whether it is due.
type job struct {
	run func(*upkeep, context.Context) error
	// loop replaces run in a live backup, in a goroutine of its own. It is for a job that must not wait for the
	// others, or that they must not wait for.
	loop func(*Live, context.Context)
}

// jobs is the upkeep, in its order:
//
//   - The audit restores what a copy has lost, such as a name, while the other copies still have it.
//   - The site's record tells a target the policy before a prune applies it.
//   - The repository is pruned before the targets: it is local, and its disk is often that of the site.
//   - The fill may take hours, and needs the space that the prunes have freed.
var jobs = []job{
	{run: (*upkeep).auditCopies},
	{run: (*upkeep).recordSite, loop: (*Live).keepSiteRecords},
	{run: (*upkeep).pruneRepository},
	{run: (*upkeep).pruneTargets},
	{run: (*upkeep).fillGaps, loop: (*Live).keepFilling},
}

// Upkeep runs the jobs that are due after a backup or a shipment. A job that fails stops no other. Only the prune of
// the repository returns its error; the others log theirs, or record it for check.
func (m *Master) Upkeep(ctx context.Context, after Outcome) error {
	if m.Group.isInterim() {
		return nil
	}
	stop := m.replaceTimer(ctx)
	defer stop()

	u := m.newUpkeep(after)
	var failure error
	for _, j := range jobs {
		if j.loop == nil || !m.isLive {
			failure = cmp.Or(failure, j.run(u, ctx))
		}
	}
	return failure
}

// Run is the round of the live backup, until ctx ends or this master has handed over. Package live makes the
// increments and shipments when they are due. The upkeep follows in other goroutines, so they never wait for it.
func (l *Live) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	upkeepCtx, stop := context.WithCancel(ctx)
	loops.Go(func() { l.keepUp(upkeepCtx) })
	for _, j := range jobs {
		if j.loop != nil {
			loops.Go(func() { j.loop(l, upkeepCtx) })
		}
	}

	err := l.backUpAndShip(ctx)
	stop()
	loops.Wait()
	return err
}
