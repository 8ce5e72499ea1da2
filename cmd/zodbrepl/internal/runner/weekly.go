package runner

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/node"
)

const (
	verify = "verify"
	drill  = "drill"

	// week is the age of a record at which its examination is due. The four hours let a weekly timer come first, which
	// may be two hours late, and one more when the clocks change.
	week = 7*24*time.Hour + 4*time.Hour
	// fillPatience is how long a due examination waits for copies that are still being filled, or are down.
	fillPatience = 24 * time.Hour
)

// weekly runs verify and drill, one at a time. Both record their result, and notify of it.
type weekly struct {
	program Program
	log     *slog.Logger

	child    *child // nil: none runs
	name     string // of the child
	attempts map[string]attempt
	dueSince time.Time // zero: none is due
	disks    timeout.Wary
}

// attempt is the last run that this process has started. A run that finds damage leaves no record of a success.
type attempt struct {
	at    time.Time
	pause time.Duration // until the next one
}

// next returns the attempt after one that has exited with a code. A run without a result is repeated after an hour,
// and then ever more rarely, because each may download much.
func (a attempt) next(code int, now time.Time) attempt {
	switch {
	case slices.Contains([]int{0, codeDamaged, codeDiverged, codeGap}, code):
		return attempt{now, week}
	case a.pause == 0 || a.pause == week:
		return attempt{now, time.Hour}
	}
	return attempt{now, min(4*a.pause, week-time.Second)}
}

// reap takes the result of a child that has ended, and reports whether there was one.
func (w *weekly) reap(ctx context.Context) bool {
	if w.child == nil || !w.child.hasEnded() {
		return false
	}
	w.note(ctx, w.child.exitCode())
	w.child = nil
	return true
}

func (w *weekly) note(ctx context.Context, code int) {
	now := clock.Now(ctx)
	w.attempts[w.name] = w.attempts[w.name].next(code, now)
	w.log.Info("a weekly examination has ended", "command", w.name, "reason", fmt.Sprint("exit code ", code))
}

// stop ends the child, whose examination stays due.
func (w *weekly) stop() {
	if w.child != nil {
		w.child.stop(service.StopLimit)
		w.child = nil
	}
}

// due returns the examination that should run now, or "". A standby gets no drill, which would download every blob.
func (w *weekly) due(ctx context.Context, p *Plan, st node.State) string {
	if w.child != nil {
		return ""
	}

	now := clock.Now(ctx)
	isRecent := func(at time.Time, limit time.Duration) bool {
		return now.Sub(at) < limit && !repository.IsAhead(at, now)
	}
	for _, name := range []string{verify, drill} {
		last := w.attempts[name]
		if name == drill && st.Role == node.Standby || isRecent(last.at, last.pause) {
			continue
		}
		var at time.Time
		err := w.disks.Do(ctx, briefly(p), func() error {
			at = recorded(ctx, name, p, st)
			return nil
		})
		if err != nil { // check reports an unresponsive disk
			return ""
		}
		if !isRecent(at, week) {
			return name
		}
	}
	w.dueSince = time.Time{}
	return ""
}

// recorded returns when an examination last ran on this host, whoever started it. It is zero if that is not known.
func recorded(ctx context.Context, name string, p *Plan, st node.State) time.Time {
	if st.Role == node.Standby {
		own := auditstate.OfStandby(p.Data).Read(ctx, auditstate.Intact)
		followed := auditstate.OfFollowed(p.Data, st.Source).Read(ctx, auditstate.Intact)
		return slices.MaxFunc([]time.Time{own.Tried, followed.Tried}, time.Time.Compare)
	}
	if name == verify {
		last, _ := hints.Verifications.LastSuccess(p.Repository)
		return last.Began
	}
	if last, _, _ := repository.ReadDrills(ctx, p.Repository); last != nil {
		return last.Started
	}
	return time.Time{}
}

// start starts a due examination when the job has caught up, so that it meets no copy that is still being filled.
func (w *weekly) start(ctx context.Context, name string, p *Plan, isJobWell bool) (hasTried bool) {
	if w.dueSince.IsZero() {
		w.dueSince = time.Now()
	}
	if !isJobWell && time.Since(w.dueSince) < fillPatience {
		return false
	}

	w.name = name
	w.log.Info("starting a weekly examination", "command", name, "data", p.Data)
	c, err := w.program.start(slices.Concat([]string{name}, p.Selection), false)
	if err != nil {
		w.log.Error("cannot start a weekly examination", "command", name, "err", err, "next",
			"check the memory of this host; the service tries again")
		w.note(ctx, 1)
		return true
	}
	w.child = c
	return true
}
