// Package roster decides which statuses of standbys still count.
//
// A standby updates its status only in the copy that it follows, and only while it can reach that copy. A status that
// it has left behind would hold chains and raise alarms for ever. So a status ends with the promotion of its node, or
// with a newer status of that node in another copy:
//
//	facts := roster.Facts{Promotions: roster.Promotions(ctx, log, head, statuses), Reports: roster.Recall(ctx, repo)}
//	statuses = facts.Current(statuses)
//
// [Facts.HasEnded] is pure. Missing facts end no status. Each shipment removes the statuses that have ended from its
// two copies, so a host that knows only one copy gets the same answer.
package roster

import (
	"slices"
	"time"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// Report is the part of a status that shows whether it is newer than another one.
type Report struct {
	Node    string       `json:"node"`
	Host    string       `json:"host"`
	Data    string       `json:"data"`
	Lineage string       `json:"lineage"`
	Entry   history.Name `json:"entry"`
	Updated time.Time    `json:"updated_at"`
	// IsPromoted: the status is no longer that of a standby.
	IsPromoted bool `json:"is_promoted,omitempty"`
}

// ReportsOf returns the reports in some statuses.
func ReportsOf(statuses ...repository.StandbyStatus) (all []Report) {
	for _, s := range statuses {
		all = append(all, Report{s.Node, s.Host, s.Data, s.Lineage, s.Entry.Name, s.Updated, !s.IsStandby()})
	}
	return all
}

// Facts are what can end a status.
type Facts struct {
	Promotions history.Zeros // that have led to the newest known entry, the oldest first
	Reports    []Report      // from any copies
}

// HasEnded reports whether a status with the role of a standby no longer describes its node. The status of a promoted
// node never ends, because it may be all that informs an old master of the promotion.
func (f Facts) HasEnded(s repository.StandbyStatus) bool {
	isReplaced := slices.ContainsFunc(f.Reports, func(r Report) bool { return r.replaces(s) })
	return s.IsStandby() && (isReplaced || f.WasPromoted(s))
}

// Current returns the statuses that have not ended.
func (f Facts) Current(statuses []repository.StandbyStatus) []repository.StandbyStatus {
	return slices.DeleteFunc(slices.Clone(statuses), f.HasEnded)
}

// WasPromoted reports whether the node of a status was promoted after it had written that status.
func (f Facts) WasPromoted(s repository.StandbyStatus) bool {
	for i, z := range f.Promotions {
		if z.Kind != history.Promoted || z.Lineage != s.Lineage || z.Epoch <= s.Epoch {
			continue
		}

		// A former master that is built anew as a standby replays the epochs before its own promotion. Only the time
		// shows that, and its own clock has given both times. The log records whole seconds.
		isEarlier := !s.Updated.Truncate(time.Second).After(z.Created)
		isMaster := i == len(f.Promotions)-1
		if z.Node == s.Node && (isMaster || isEarlier) || z.Host == s.Host && z.Path == s.Data && isEarlier {
			return true
		}
	}
	return false
}

// cloneMargin is how much newer a report must be if only its host name and path are the same. The host may have lost
// its state, and with it its id. It may also be a clone that follows another copy.
const cloneMargin = 24 * time.Hour

// replaces reports whether the node of a status has written this report later. A clock may have been set back, so the
// report must also have applied as much.
func (r Report) replaces(s repository.StandbyStatus) bool {
	if r.Lineage == s.Lineage && r.Entry.Compare(s.Entry.Name) < 0 {
		return false
	}
	if r.Node == s.Node {
		return r.Updated.After(s.Updated)
	}
	return r.Host == s.Host && r.Data == s.Data && r.Updated.Sub(s.Updated) >= cloneMargin
}
