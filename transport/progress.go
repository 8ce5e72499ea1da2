package transport

import (
	"context"
	"sync"
	"time"

	"zodbrepl/incremental/history"
)

// ShipProgress is the progress of one target.
type ShipProgress struct {
	Target      string
	File        string // the file that is being sent
	Done, Total int64  // bytes of it
	Files       int    // files still to be sent, this one included
	// RunDone and RunTotal count the bytes of all data files that the target lacked when the run began.
	RunDone, RunTotal int64
}

// progressMeter counts the files that a target is missing, and reports how far they are sent. It is safe for
// concurrent use.
type progressMeter struct {
	route    route
	observer func(ShipProgress) // nil: none

	mu          sync.Mutex
	files       int // still to be sent
	sent, total int64
	logged      time.Time
}

// makePlan counts the increments from name to last, as far as the repository has them. Only somebody who looks on
// needs it: it reads every entry.
func (m *progressMeter) makePlan(ctx context.Context, own *history.Log, name, last history.Name) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files = 0
	m.total = m.sent
	m.logged = time.Now()
	if m.observer == nil {
		return
	}
	for ; name.Compare(last) <= 0; name = name.Next() {
		r, err := own.Read(ctx, name)
		if err != nil {
			return
		}
		if r.Data != nil {
			m.files++
			m.total += r.Data.StoredSize
		}
	}
}

// finishPlanned counts an increment of the plan as sent.
func (m *progressMeter) finishPlanned(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files--
	m.sent += size
}

// finishUnplanned counts a file of repozo as sent. It has no entry, so no plan includes it.
func (m *progressMeter) finishUnplanned(size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sent += size
}

// logEvery is the interval of log lines about a file that takes long.
const logEvery = 30 * time.Second

// report reports the progress of a file, and logs it from time to time.
func (m *progressMeter) report(file string, done, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := ShipProgress{Target: m.route.where, File: file, Done: done, Total: total, Files: max(1, m.files),
		RunDone: m.sent + done, RunTotal: max(m.total, m.sent+total)}
	if m.observer != nil {
		m.observer(p)
	}
	if now := time.Now(); now.Sub(m.logged) >= logEvery {
		m.logged = now
		m.route.logger.Info("sending", "target", m.route.where, "increment", file, "done", done, "of", total,
			"files", p.Files)
	}
}
