package daemon

import (
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/monitor"
)

// reportEvery is the interval at which a job reads its own state.
const reportEvery = time.Second

// aliveEvery is the interval at which a job whose state stays the same shows that it does not hang.
const aliveEvery = time.Minute

// reportToService sends the state of a job whenever it changes, until end is called.
func reportToService(read func() service.Report) (end func()) {
	var last service.Report
	var sent time.Time
	isAlive := false
	return clock.Every(reportEvery, func() {
		now := read()
		isAlive = isAlive || now.IsAlive
		now.IsAlive = false
		if now == last && time.Since(sent) < aliveEvery {
			return
		}

		last, sent = now, time.Now()
		now.IsAlive = isAlive
		isAlive = false
		service.Send(now)
	})
}

// stateOfLive returns the function that reads the state of a live backup.
func stateOfLive(l *monitor.Live) func() service.Report {
	var moved time.Time
	return func() service.Report {
		before := moved
		moved = l.MovedAt()
		trouble, isOver := l.Trouble()
		return service.Report{Status: l.String(), IsAlive: moved.After(before), IsWell: isOver,
			Problem: service.ProblemOf(trouble)}
	}
}

// stateOfWatch returns the function that reads the state of a watch.
func stateOfWatch(h *monitor.Health) func() service.Report {
	progress, begun := &notifier{health: h}, time.Now()
	return func() service.Report {
		r := h.Report()
		status, _, _ := strings.Cut(r.String(), "\n")
		report := service.Report{Status: status, IsAlive: progress.alive(), IsWell: r.Healthy}
		if trouble, isKnown := troubleOf(r, h.MaxLag, begun); isKnown {
			report.Problem = service.ProblemOf(trouble)
		}
		return report
	}
}
