package runner

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/restore/monitor"
)

// pausePatience is how long a command may pause the service before that is a problem. A large recovery takes hours.
const pausePatience = 12 * time.Hour

// situation is what the loop tells the lookout.
type situation struct {
	plan        *Plan
	invalid     error // the configuration on the disk
	job         string
	record      service.Record
	pausedSince time.Time // zero: no command has paused the service
}

// isNewsAfter reports whether a check should not wait for its time.
func (s situation) isNewsAfter(checked situation) bool {
	hasProblem, hadProblem := s.record.Problem.Text != "", checked.record.Problem.Text != ""
	hasChanged := s.plan != checked.plan || s.job != checked.job || s.pausedSince != checked.pausedSince
	return checked.plan != nil && (hasChanged || hasProblem != hadProblem)
}

// lookout checks the database, and speaks to people for the service and its job. It has a goroutine of its own, as a
// check or a notification may take long.
type lookout struct {
	timing Timing
	alarms alarms

	state       string // for the dead man's switch; "": it is not known yet
	missedPeers []Peer // their service was not running at the last ping

	mu        sync.Mutex
	situation situation
	roles     []string // not announced yet
	alarm     string   // the gravest problem, unless that is a warning
}

// exchange gives the lookout the present situation, and returns its alarm.
func (l *lookout) exchange(s situation, role string) (alarm string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.situation = s
	if role != "" {
		l.roles = append(l.roles, role)
	}
	return l.alarm
}

func (l *lookout) run(ctx context.Context) {
	nextCheck := time.Now().Add(2 * l.timing.Tick) // the job has started by then
	nextPing := nextCheck
	var checked situation
	for clock.Sleep(ctx, l.timing.Tick) == nil {
		l.mu.Lock()
		s, roles := l.situation, l.roles
		l.roles = nil
		l.mu.Unlock()
		ctx := nodename.With(ctx, s.plan.NodeName)

		for _, role := range roles {
			s.plan.Notifier.AnnounceRole(ctx, Watch, role)
		}

		now := time.Now()
		if s.plan.hasAlert(s.job) && (s.isNewsAfter(checked) || !now.Before(nextCheck)) {
			checked = s
			nextCheck = now.Add(l.check(ctx, s))
		}

		if l.state != "" && !now.Before(nextPing) && ctx.Err() == nil {
			nextPing = nextPing.Add(l.timing.Check * (1 + now.Sub(nextPing)/l.timing.Check))
			l.ping(ctx, s)
		}
	}
}

// check notifies of the problems of the database, and returns the time until the next check.
func (l *lookout) check(ctx context.Context, s situation) time.Duration {
	verdict := s.verdict(ctx)
	if ctx.Err() != nil {
		return 0
	}

	now := time.Now()
	l.alarms.confirm, l.alarms.unknown = l.timing.Confirm, max(s.plan.MaxLag, l.timing.Confirm)
	confirmed, isSettled := l.alarms.judge(verdict.Findings, now)
	isPausedAndWell := !s.pausedSince.IsZero() && len(verdict.Findings) == 0
	switch {
	case isPausedAndWell: // nothing was examined, so no problem has ended
		l.state = cmp.Or(l.state, verdict.Summary)
	case isSettled:
		l.report(ctx, s.plan.Notifier, confirmed, verdict.Summary)
	case l.state == "" && !slices.ContainsFunc(verdict.Findings, isGrave):
		l.state = verdict.Summary
	}

	if l.alarms.hasJustChanged(now) {
		return l.timing.Confirm
	}
	return l.timing.Check
}

// verdict returns the result of check. During a pause Data.fs is being replaced, so it is not examined.
func (s situation) verdict(ctx context.Context) (v monitor.Verdict) {
	switch {
	case s.pausedSince.IsZero():
		v = s.plan.Check(ctx, s.record)
	case time.Since(s.pausedSince) < pausePatience:
		v.Summary = pausedStatus
	default:
		v.Findings = []monitor.Finding{{Level: triage.Critical, Next: fault.Text("let that command finish, or end it"),
			Text: "recover or rejoin has paused the service since " + fault.Time(s.pausedSince.Truncate(time.Second))}}
	}

	if s.invalid != nil {
		v.Findings = append(v.Findings, monitor.Finding{Level: triage.Warning, Next: fault.Text(fault.Next(s.invalid)),
			Text: "the service goes on with its last valid configuration: " + fault.Line(s.invalid)})
	}
	return v
}

func (l *lookout) report(ctx context.Context, n *notify.Notifier, confirmed []monitor.Finding, summary string) {
	var problems []notify.Problem
	for _, f := range confirmed {
		problems = append(problems, problemOf(f))
	}
	n.Announce(ctx, "check", problems)

	alarm := ""
	l.state = triage.OK.String() + " - " + summary
	if len(problems) > 0 {
		l.state = problems[0].Text
	}
	if i := slices.IndexFunc(confirmed, isGrave); i >= 0 {
		alarm = problems[i].Text
	}
	l.mu.Lock()
	l.alarm = alarm
	l.mu.Unlock()
}

// ping signals the state to the dead man's switches. A switch remembers only its last signal, so of the databases that
// share one, the first whose service runs speaks for all.
func (l *lookout) ping(ctx context.Context, s situation) {
	n, alarm := s.plan.Notifier, l.alarm
	if own := s.plan.PingOf[s.job]; own != n.Ping {
		n.Beat(ctx, own, alarm, l.state)
	}
	if slices.ContainsFunc(s.plan.Before, func(p Peer) bool { return service.Runs(p.Data) }) {
		return
	}
	peers := l.alarmOfPeers(slices.Concat(s.plan.Before, s.plan.After))
	n.Beat(ctx, n.Ping, cmp.Or(alarm, peers), l.state)
}

// alarmOfPeers returns the first alarm of other databases. A service may be restarting when it is missed once.
func (l *lookout) alarmOfPeers(peers []Peer) (alarm string) {
	missed := l.missedPeers
	l.missedPeers = nil
	for _, p := range peers {
		r, _ := service.Read(p.Data)
		if r.Command != service.Command {
			l.missedPeers = append(l.missedPeers, p)
		}
		if r.Command != service.Command && slices.Contains(missed, p) {
			r.Alarm = "its service is not running"
		}
		if alarm == "" && r.Alarm != "" {
			alarm = p.Name + ": " + r.Alarm
		}
	}
	return alarm
}
