package monitor

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/node"
)

// Health is the observer of a watch (standby.Observer). It keeps the last report of the watch in memory, and judges it
// for a load balancer or a service manager. Set it as the observer of one watch only. All of its methods may be called
// from other goroutines, and none waits for the watch.
//
// Its clock is this host's monotonic one. The master's clock and the setting of this host's clock play no part.
type Health struct {
	// MaxLag is the longest time since the standby was last seen to have all that its source has; 0 is DefaultMaxLag.
	MaxLag time.Duration
	// MaxAge is the longest time since an increment was applied; 0 for any. It is for databases that are never quiet
	// for so long: it shows that the master's backups have stopped, which looks like quiet otherwise.
	MaxAge time.Duration

	// Storage is the name of the database in the metrics.
	Storage string

	// Past is what only the page shows; nil: nothing.
	Past *page.PastReader
	// Search opens the repository that the page searches; nil: none.
	Search page.OpenRepository

	// Clients returns the ZEO clients that read the standby; nil: none can.
	Clients func() node.Clients

	// Now is the clock; nil is time.Now, whose readings are monotonic.
	Now func() time.Time

	moves      atomic.Uint64 // steps of progress
	increments atomic.Int64  // that were applied
	written    atomic.Int64  // their bytes in Data.fs

	searcher page.Search

	mu         sync.Mutex
	phase      phase
	resting    bool
	state      node.State
	cond       node.Condition   // after the last poll; the zero value before
	conditions map[string]int64 // how often each began that keeps the watch from following
	steps      hints.Durations  // how long each step took that applied something
	stepped    time.Time        // when the step before ended, or the poll began
	newest     *history.Record
	waiting    time.Time    // when the master made the first entry that was listed since the standby had all
	polling    time.Time    // when the last poll of the source began
	listed     time.Time    // when the poll began that listed the source last
	current    time.Time    // when the listing was made that had nothing new; zero: never
	arrived    time.Time    // when an increment was last applied, by this watch or before
	late       []page.Delay // times of the last day in which the standby lacked something for longer than lateFrom
	changed    chan struct{}
	followed   chan struct{}
}

// DefaultMaxLag is the longest lag at which a standby is healthy.
const DefaultMaxLag = 5 * time.Minute

type phase int

const (
	phaseStarting phase = iota
	phaseFollowing
	phaseStopping
)

// Report is the verdict on a watch at one time.
type Report struct {
	Healthy bool      `json:"healthy"`
	Reason  string    `json:"verdict"` // ReasonCurrent, or why it is not healthy
	Message string    `json:"message,omitempty"`
	Next    string    `json:"remedy,omitempty"` // the remedy
	Role    node.Role `json:"role"`

	// Lag is the time since the standby was last seen to have everything, in seconds; nil: not since watch began.
	Lag    *float64 `json:"lag_seconds,omitempty"`
	MaxLag float64  `json:"max_lag_seconds"`
	// Age is the time since an increment was applied, in seconds; nil: none was ever.
	Age    *float64 `json:"applied_age_seconds,omitempty"`
	MaxAge float64  `json:"max_quiet_seconds,omitempty"`
	// Listed is the time since the source was listed with success, in seconds; nil: not since watch began.
	Listed *float64 `json:"listed_age_seconds,omitempty"`

	Lineage string `json:"lineage,omitempty"`
	Epoch   int    `json:"epoch,omitempty"`
	repository.Boundary
	// Stamp is that of the newest increment that was applied; "" when it is not known.
	Stamp    repository.Stamp `json:"stamp,omitempty"`
	LastTime time.Time        `json:"last_time,omitzero"` // of the last transaction, by the master's clock
	// Newest is the boundary of the newest increment that is known.
	Newest repository.Boundary `json:"newest"`
	// Created is when the master made the newest increment, by its clock; zero: this watch has seen none arrive.
	Created   time.Time      `json:"created_at,omitzero"`
	Condition node.Condition `json:"condition"`
}

// The reasons of a Report other than the names of conditions.
const (
	ReasonCurrent  = "current"
	ReasonStarting = "starting" // the guard has not let it follow yet
	ReasonBehind   = "behind"   // something is being applied, or the source does not answer
	ReasonQuiet    = "quiet"    // nothing new for longer than MaxAge
	ReasonStopping = "stopping"
)

// Report returns the current verdict. It never waits for the watch.
func (h *Health) Report() Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	a := h.state.Applied
	r := Report{
		Role:      node.Standby,
		MaxLag:    h.maxLag().Seconds(),
		MaxAge:    h.MaxAge.Seconds(),
		Lag:       since(now, h.current),
		Age:       since(now, h.arrived),
		Listed:    since(now, h.listed),
		Lineage:   h.state.Lineage,
		Epoch:     h.state.Epoch(),
		Boundary:  a.Boundary,
		Stamp:     a.Stamp,
		Newest:    a.Boundary,
		Condition: h.cond,
	}
	if a.LastTID != 0 {
		r.LastTime = a.LastTID.Time()
	}
	if n := h.newest; n != nil {
		r.Created = n.Created
		if n.Compare(a.Entry.Name) > 0 {
			r.Newest = repository.Boundary{Entry: n.Ref(), Boundary: n.Data.Boundary}
		}
	}
	h.judge(&r, now)
	return r
}

func (h *Health) judge(r *Report, now time.Time) {
	tooOld := h.current.IsZero() || now.Sub(h.current) > h.maxLag()
	bad := h.cond.Name != "" && h.cond.Name != node.ConditionCurrent
	switch {
	case h.phase == phaseStarting:
		r.Reason, r.Message = ReasonStarting, "the watch has not begun to follow"
	case h.phase == phaseStopping:
		r.Reason, r.Message = ReasonStopping, "the watch is stopping"
	case tooOld && bad:
		r.Reason, r.Message, r.Next = h.cond.Name, h.cond.Message, h.cond.Next
	case tooOld && r.Newest.Entry != r.Entry:
		r.Reason, r.Message = ReasonBehind, fmt.Sprintf("entry %s is still to be applied", r.Newest.Entry.Name)
	case tooOld:
		r.Reason, r.Message = ReasonBehind, "the source has not been read to its end yet"
	case h.MaxAge > 0 && (h.arrived.IsZero() || now.Sub(h.arrived) > h.MaxAge):
		r.Reason, r.Message = ReasonQuiet, fmt.Sprintf("no increment has arrived for more than %s", h.MaxAge)
		r.Next = "check that backup and ship run on the master"
	default:
		r.Healthy, r.Reason = true, ReasonCurrent
	}
}

// Following is closed when the guard has let the watch follow: it has the lock, and Data.fs is what its state says.
func (h *Health) Following() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.followed == nil {
		h.followed = make(chan struct{})
	}
	return h.followed
}

// Changed receives a value whenever Report would differ in more than elapsed time.
func (h *Health) Changed() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changed == nil {
		h.changed = make(chan struct{}, 1)
	}
	return h.changed
}

// Progress returns a number that grows while the watch works, and whether it is idle between two polls. A watch hangs
// when its number stays the same and it is not idle.
func (h *Health) Progress() (steps uint64, resting bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.moves.Load(), h.resting
}

func (h *Health) maxLag() time.Duration {
	if h.MaxLag == 0 {
		return DefaultMaxLag
	}
	return h.MaxLag
}

func (h *Health) now() time.Time {
	if h.Now != nil {
		return h.Now()
	}
	return time.Now()
}

func since(now, then time.Time) *float64 {
	if then.IsZero() {
		return nil
	}
	s := now.Sub(then).Seconds()
	return &s
}

// The methods below implement standby.Observer; the watch calls them.

func (h *Health) update(change func()) {
	h.moves.Add(1)
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
	if h.changed != nil {
		select {
		case h.changed <- struct{}{}:
		default:
		}
	}
}

// Began implements Observer.
func (h *Health) Began(st node.State) {
	h.update(func() {
		h.phase, h.state, h.stepped = phaseFollowing, st, h.now()
		if !st.Applied.Time.IsZero() {
			// An earlier run left only the state's time, by this host's wall clock.
			h.arrived = h.now().Add(-max(0, time.Since(st.Applied.Time)))
		}
		if h.followed == nil {
			h.followed = make(chan struct{})
		}
		close(h.followed)
	})
}

// Ended implements Observer.
func (h *Health) Ended() { h.update(func() { h.phase, h.resting = phaseStopping, false }) }

// Idle implements Observer.
func (h *Health) Idle(yes bool) { h.update(func() { h.resting = yes }) }

// Polling implements Observer.
func (h *Health) Polling() { h.update(func() { h.polling = h.now(); h.stepped = h.polling }) }

// Listed implements Observer.
func (h *Health) Listed(newest *history.Record) {
	h.update(func() {
		h.listed = h.polling
		if newest == nil {
			return
		}
		if h.newest == nil || h.newest.Compare(h.state.Applied.Entry.Name) <= 0 {
			h.waiting = newest.Created
		}
		h.newest = newest
	})
}

// Applied implements Observer.
func (h *Health) Applied(st node.State, increments int, bytes int64) {
	h.increments.Add(int64(increments))
	h.written.Add(bytes)
	h.update(func() {
		now := h.now()
		h.steps.Add(now.Sub(h.stepped))
		h.state, h.arrived, h.stepped = st, now, now
	})
}

// Polled implements Observer.
func (h *Health) Polled(st node.State, err error) {
	h.update(func() {
		before := h.cond.Name
		h.state, h.cond = st, node.ConditionOf(err)
		if err == nil {
			h.late = h.lately()
			h.current = h.listed
		} else if h.cond.Name != before {
			if h.conditions == nil {
				h.conditions = map[string]int64{}
			}
			h.conditions[h.cond.Name]++
		}
	})
}

// Moved implements Observer.
func (h *Health) Moved() { h.moves.Add(1) }
