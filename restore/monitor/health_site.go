package monitor

import (
	"fmt"
	"os"
	"slices"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor/page"
)

// lateFrom is the lag from which on it is remembered: a picture of a day shows no shorter one.
const lateFrom = time.Minute

// lately returns the times of the last day in which the standby lacked something, up to now. h.mu is held.
func (h *Health) lately() []page.Delay {
	now := h.now()
	late := slices.DeleteFunc(slices.Clone(h.late), func(d page.Delay) bool { return now.Sub(d.Until) > 24*time.Hour })
	if !h.current.IsZero() && now.Sub(h.current) > lateFrom {
		late = append(late, page.Delay{Since: h.current, Until: now})
	}
	return late
}

// site returns what the watch knows of its database, for the page. The verdict is that of /healthz, but a
// problem is a warning from its beginning.
func (h *Health) site() Site {
	r := h.Report()
	h.mu.Lock()
	defer h.mu.Unlock()
	st := Status{Data: h.state.Data, Role: string(r.Role), Lineage: r.Lineage, Epoch: r.Epoch, Boundary: r.Boundary,
		LastTime: r.LastTime, Applied: h.state.Applied.Time, Size: r.Position, Condition: r.Condition,
		LockedBy: os.Getpid(), Newest: r.Newest}
	if r.Newest.Entry != r.Entry {
		applied := r.Entry.Number
		if n := h.newest; n != nil && n.Data.Chain.Number >= history.FirstSparse { // the numbers before count nothing
			applied = max(applied, n.Data.Chain.Number-1)
		}
		st.Pending = max(r.Newest.Entry.Number-applied, 1)
		st.PendingBytes, st.BehindSince = r.Newest.Position-r.Position, h.waiting
	}
	if h.Clients != nil {
		c := h.Clients()
		st.Clients = &c
	}
	s := Site{Storage: h.Storage, Read: time.Now(), Status: &st, Late: h.lately()}
	var problems triage.List
	if !r.Healthy {
		kind := triage.WatchFails
		switch {
		case r.Reason == ReasonStarting, r.Reason == ReasonStopping:
			kind = triage.WatchUnknown
		case r.Reason == ReasonBehind && r.Lag == nil: // it has begun, and has much to apply
			kind = kind.Early()
		}
		problems.Add(kind.With(fault.Text(r.Next)), "", "%s: %s", r.Reason, r.Message)
		s.isUnpolled = r.Reason != ReasonQuiet
	} else if c := r.Condition; !st.Follows() { // /healthz waits for MaxLag
		problems.Add(triage.WatchFails.Early().With(fault.Text(c.Next)), "", "%s: %s", c.Name, c.Message)
	}
	s.Verdict = verdictOf(problems, fmt.Sprintf("%s, position %d, transaction %s", r.Reason, r.Position, r.LastTID))
	return s
}
