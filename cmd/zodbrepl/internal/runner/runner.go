package runner

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

// Options are the options of Run.
type Options struct {
	Load    func(context.Context) (*Plan, error) // reads the configuration
	Program Program
	Alive   func(status string) // is called after each round of the loop, for the service manager
	Timing  Timing
	Log     *slog.Logger
}

// Timing has the intervals of the service.
type Timing struct {
	Tick    time.Duration // between two readings of the role, of the configuration and of the wish for a pause
	Check   time.Duration // between two checks, and between two pings
	Confirm time.Duration // for which a new result of check must last
	Hang    time.Duration // without progress, after which a job is killed
}

// DefaultTiming is that of the command.
var DefaultTiming = Timing{Tick: time.Second, Check: notify.LookEvery, Confirm: 10 * time.Second,
	Hang: 30 * time.Minute}

const pausedStatus = "paused for recover or rejoin"

// loop is a running service.
type loop struct {
	Options
	planner  planner
	presence service.Presence
	job      job
	weekly   weekly
	lookout  lookout

	data        string // for which the jobs were started
	isStandby   bool
	record      service.Record
	pausedSince time.Time

	due   string    // the weekly examination that waits for the job
	dueAt time.Time // when that was determined
}

// Run runs the jobs of the database until ctx ends. It fails only at its start: if the configuration is not valid, or
// another service runs for the same Data.fs.
func Run(ctx context.Context, o Options) error {
	plan, err := o.Load(ctx)
	if err != nil {
		return err
	}
	if isRunning(ctx, plan) {
		return fault.New(fault.Busy, "the service of %s is running already", plan.Data).Keeping("nothing was started").
			Remedy("leave it running: it takes up a changed configuration by itself")
	}

	l := &loop{Options: o, planner: planner{load: o.Load, plan: plan}, data: plan.Data,
		job:     job{program: o.Program, timing: o.Timing, log: o.Log},
		weekly:  weekly{program: o.Program, log: o.Log, attempts: map[string]attempt{}},
		lookout: lookout{timing: o.Timing}, record: service.Record{Command: service.Command}}
	defer l.presence.Close()
	defer l.stopJobs()

	var looking sync.WaitGroup
	defer looking.Wait()
	l.lookout.exchange(situation{plan: plan}, "")
	looking.Go(func() { l.lookout.run(ctx) })
	for ; ctx.Err() == nil; _ = clock.Sleep(ctx, o.Timing.Tick) {
		l.round(ctx)
	}
	return nil
}

// isRunning reports whether another service is known to run for the database.
func isRunning(ctx context.Context, p *Plan) bool {
	limit := timeout.Limit{Where: timeout.Path(p.Data), After: diskLimit}
	runs, _ := timeout.Get(ctx, limit, func() (bool, error) { return service.Runs(p.Data), nil }, nil)
	return runs
}

// round makes the jobs fit the configuration, the role and the wish for a pause.
func (l *loop) round(ctx context.Context) {
	l.refreshPlan(ctx)
	p := l.planner.plan
	ctx = nodename.With(ctx, p.NodeName)

	st, _, unread := node.ReadState(ctx, p.Data)
	role := l.job.reap(p, st)
	if l.weekly.reap(ctx) {
		l.dueAt = time.Time{}
	}
	if unread == nil {
		l.stopOutdated(p, st)
	}

	l.record.HasNoAlert = !p.hasAlert(l.job.nameFor(st))

	// The end of a pause is published before the wish is read: a command never relies on a pause that is ending.
	obstacle := l.publishUnlessPaused()
	isPaused := service.IsPauseWanted(p.Data)
	l.setPaused(isPaused)
	obstacle = cmp.Or(unread, obstacle)
	if !isPaused && obstacle == nil && ctx.Err() == nil {
		l.job.start(p, st)
		l.examine(ctx, p, st)
	}

	l.record.Problem = cmp.Or(service.ProblemOf(obstacle), l.job.problem())
	l.record.Alarm = l.lookout.exchange(situation{plan: p, invalid: l.planner.invalid, job: l.job.nameFor(st),
		record: l.record, pausedSince: l.pausedSince}, role)
	_ = l.publish() // the next round reports the error
	l.Alive(l.status())
}

func (l *loop) refreshPlan(ctx context.Context) {
	before := fault.IdentityOf(l.planner.invalid)
	isRead := l.planner.refresh(ctx, l.Timing.Check)
	if err := l.planner.invalid; isRead && err != nil && fault.IdentityOf(err) != before {
		l.Log.Warn("the service goes on with its last valid configuration", "err", err, "next", fault.Next(err))
	}
}

// stopOutdated ends the jobs that were started for another configuration or role.
func (l *loop) stopOutdated(p *Plan, st node.State) {
	isStandby := st.Role == node.Standby
	if l.data != p.Data || l.isStandby != isStandby {
		l.weekly.stop()
		clear(l.weekly.attempts)
		l.weekly.dueSince = time.Time{}
		l.due, l.dueAt = "", time.Time{}
	}
	if l.data != p.Data || l.job.isOutdated(p, st) {
		l.Log.Info("the configuration or the role has changed", "data", p.Data)
		l.job.stop()
	}
	l.data, l.isStandby = p.Data, isStandby
}

func (l *loop) stopJobs() {
	var all sync.WaitGroup
	all.Go(l.weekly.stop)
	all.Go(l.job.stop)
	all.Wait()
}

// publishUnlessPaused withdraws the record of a pause that is no longer wanted.
func (l *loop) publishUnlessPaused() error {
	l.record.IsPaused = l.record.IsPaused && service.IsPauseWanted(l.data)
	return l.publish()
}

// publish returns an error only if no job may start. A service that cannot write beside Data.fs still backs it up.
func (l *loop) publish() error {
	if !errors.Is(l.presence.Publish(l.data, l.record), service.ErrTaken) {
		return nil
	}
	other, _ := service.Read(l.data)
	return fault.New(fault.Busy, "zodbrepl %s is running for %s beside the service, as process %d",
		cmp.Or(other.Command, service.Command), l.data, other.PID).
		Remedy("stop and disable its unit; the service then takes over by itself")
}

func (l *loop) setPaused(isPaused bool) {
	switch {
	case isPaused && l.pausedSince.IsZero():
		l.Log.Info("a command has paused the service", "data", l.data)
		l.stopJobs()
		l.pausedSince = time.Now()
	case !isPaused:
		l.pausedSince = time.Time{}
	}
	l.record.IsPaused = isPaused
}

// examine starts a weekly examination that is due, unless the configuration is invalid, with which it would fail.
func (l *loop) examine(ctx context.Context, p *Plan, st node.State) {
	if time.Since(l.dueAt) >= l.Timing.Check {
		l.due, l.dueAt = l.weekly.due(ctx, p, st), time.Now()
	}
	if l.due == "" || l.planner.invalid != nil {
		return
	}
	if l.weekly.start(ctx, l.due, p, l.job.isWell(st)) {
		l.due = ""
	}
}

func (l *loop) status() string {
	if l.record.IsPaused {
		return pausedStatus
	}
	return cmp.Or(l.record.Problem.Text, l.job.status())
}
