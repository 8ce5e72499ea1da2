package monitor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/monitor/page"
	"zodbrepl/restore/node"
)

// PagePolicy returns the Content-Security-Policy of the page. Only its own script runs, whatever others have written
// into a description.
func PagePolicy() string { return page.Policy() }

// Page returns the page that shows the databases of a host at a time.
func Page(host string, all Sites, now time.Time) ([]byte, error) {
	var databases []page.Database
	for _, s := range all.Databases {
		databases = append(databases, s.forPage(now))
	}
	return page.Render(host, all.Level, databases, now)
}

// forPage puts a site into the words of the page.
func (s Site) forPage(now time.Time) page.Database {
	d := page.Database{Storage: s.Storage, Level: s.Level, Role: "Role not known", Read: s.Read, Past: s.Past,
		Problems: listOf(s.Findings), Late: s.Late, IsSearchable: s.isSearchable}
	if s.Level == triage.OK {
		d.Notes = append(d.Notes, s.Summary)
	}
	if s.Status == nil {
		return d
	}
	st, at := *s.Status, func(t time.Time) page.Moment { return page.Moment{Time: t, Now: now} }
	d.Role, d.IsOld, d.Pruned = roleText(st), s.isOld, st.Run(hints.Retentions).Began
	if d.Role == "Master" || st.Epoch > 0 { // one that never was a standby has no state, and is in the first
		d.Epoch = fmt.Sprintf("epoch %d", max(st.Epoch, 1))
	}
	if st.Data != "" {
		d.Notes = append(d.Notes, st.Data, units.Bytes(st.Size))
	}
	if st.Lineage != "" {
		d.Notes = append(d.Notes, "lineage "+st.Lineage)
	}
	if st.Live != nil {
		d.Notes = append(d.Notes, map[bool]string{true: "a", false: "no"}[*st.Live]+" live backup is running")
	}
	d.BacksUp = st.Data != "" && !st.isStandby()
	if st.isStandby() {
		d.Facts = standbyFacts(st, s.isUnpolled, at)
	} else {
		d.Facts, d.IsMaster = masterFacts(st, at), st.InOrder()
	}
	d.Facts = append(d.Facts, drillFact(st, at))
	if c := st.Clients; c != nil {
		d.Facts = append(d.Facts, page.Fact{Name: "ZEO clients", Value: fmt.Sprint(len(c.Connected)),
			Detail: fault.Count(c.Requests, "request") + ", " + fault.Count(c.Refused, "refused write")})
		d.Clients = c.Connected
	}
	for _, c := range st.Copies {
		shown := page.Copy{Kind: page.KindRepository, Where: c.Where,
			Has:    st.Describe(c, "since "+at(c.Since).String(), now),
			Reach:  c.Reach(func(t time.Time) string { return at(t).Text("2 Jan 2006 15:04 MST") }),
			Detail: c.Space(now), IsBehind: c.Missing > 0 || !c.Since.IsZero() || !st.BehindSince.IsZero() ||
				!c.rolledBack.IsZero(),
			IsStuck:  c.Problem != "" || st.isDamaged(c) || st.isStandby() && !st.Follows(),
			Evidence: c.Evidence(now, true), Holds: st.holdsOf(c, now),
			IsUnknown: c.Unknown, IsAccepted: isDamageAccepted(st, c)}
		d.IsUnverified = d.IsUnverified || c.isNeverVerified()
		if c.Standby {
			shown.Kind = page.KindStandby
		}
		if st.isStandby() && !shown.IsStuck && st.LockedBy == 0 {
			shown.Has = "this standby does not follow it: watch is not running"
		}
		d.Copies = append(d.Copies, shown)
	}
	for _, n := range st.Notes {
		d.Advice = append(d.Advice, page.Advice{Where: n.Repository, Text: n.Message,
			Next: strings.Split(n.Remedy.String(), "\n")})
	}
	if len(st.Copies) > 0 && st.Copies[0].Missing > 0 {
		d.Waiting = st.Copies[0].Since
	}
	for _, m := range s.Measures {
		if len(st.Copies) > 0 && m.Label == st.Copies[0].Where {
			d.MaxWait = time.Duration(m.Critical * float64(time.Second))
		}
	}
	return d
}

// roleText returns the role that a host has, as its repository shows it.
func roleText(s Status) string {
	switch s.Condition.Name {
	case node.ConditionSuperseded, node.ConditionHanded:
		return "Former master"
	case conditionSplit:
		return "One of two masters"
	}
	switch {
	case s.Data == "":
		return "Seen from the repository"
	case s.isStandby():
		return "Standby"
	case s.Role == string(node.Promoted), s.Role == roleMaster, len(s.Copies) > 0 && s.Copies[0].LastTID != 0:
		return "Master"
	case len(s.Copies) > 0 && !s.Copies[0].Unknown:
		return "Not backed up yet"
	}
	return "Role not known"
}

func standbyFacts(s Status, isUnpolled bool, at func(time.Time) page.Moment) []page.Fact {
	has := page.Fact{Name: "Has everything up to", Value: "nothing yet"}
	if !s.LastTime.IsZero() {
		has.Value, has.Detail = at(s.LastTime).String(), "the last transaction, "+at(s.LastTime).Ago()
	}
	waiting := page.Fact{Name: "Still to be applied", Value: "nothing", Detail: "last applied " + at(s.Applied).Ago()}
	if s.Pending > 0 {
		waiting.Value = units.Bytes(max(s.PendingBytes, 0))
		waiting.Detail = fault.Count(s.Pending, "entry")
		if !s.BehindSince.IsZero() {
			waiting.Detail += ", since " + at(s.BehindSince).String()
		}
	} else if !s.BehindSince.IsZero() {
		waiting.Value, waiting.Detail = units.Bytes(s.PendingBytes), "since "+at(s.BehindSince).String()
	} else if isUnpolled || !s.Follows() {
		waiting.Value = "not known"
	}
	return []page.Fact{has, waiting}
}

func masterFacts(s Status, at func(time.Time) page.Moment) []page.Fact {
	safe := page.Fact{Name: "Backed up", Value: "nothing yet"}
	room := page.Fact{Name: "Free space", Value: "not known", Detail: "the repository is on another host"}
	verified := page.Fact{Name: "Verified", Value: "never", Detail: "zodbrepl verify"}
	if len(s.Copies) == 0 {
		safe.Value, safe.Detail = "not known", "no repository is configured"
		return []page.Fact{safe}
	}
	own := s.Copies[0]
	switch {
	case own.Unknown, own.Problem != "" && own.unlogged != noBackupYet:
		safe.Value = "not known"
	case own.LastTID == 0:
	case s.Data == "":
		safe.Value, safe.Detail = "up to "+at(s.LastTime).String(), "Data.fs is on another host"
	case own.Missing > 0:
		safe.Value = "up to " + at(own.Since).String()
		safe.Detail = fmt.Sprintf("%s since then, %s", fault.Count(own.Missing, "transaction"), units.Bytes(own.Bytes))
	default:
		safe.Value, safe.Detail = "everything", "last transaction "+at(s.LastTime).Ago()
		if run := s.Run(hints.Backups); !run.Began.IsZero() {
			safe.Detail = "last run " + at(run.Began).Ago()
		}
	}
	if own.Unknown {
		return []page.Fact{safe}
	}
	if !own.isLocal() {
		return []page.Fact{safe, room}
	}
	room.Detail = ""
	if own.Free != nil {
		room.Value = units.Bytes(*own.Free)
	}
	if !own.FullAt.IsZero() {
		room.Detail = "disk full " + at(own.FullAt).Ago()
	} else if own.Full > 0 {
		room.Detail = "the next full backup needs " + units.Bytes(own.Full)
	}
	if !own.Verified.IsZero() {
		verified.Value, verified.Detail = at(own.Verified).Ago(), "the repository, without its targets"
	}
	return []page.Fact{safe, room, verified}
}

func drillFact(s Status, at func(time.Time) page.Moment) page.Fact {
	f := page.Fact{Name: "Recovery drill", Value: "never", Detail: "zodbrepl drill"}
	switch d := s.Drill; {
	case d == nil:
	case s.isDrillOver:
		f.Value = "failed"
		f.Detail = at(d.Started).Ago() + "; that damage is over"
	case !d.OK:
		f.Value, f.Detail, f.Level = "failed", at(d.Started).Ago(), triage.Critical
	default:
		f.Value = at(d.Started).Ago()
		f.Detail = "it took " + units.Duration(time.Duration(d.Moments[0].Seconds*float64(time.Second)))
		if d.Moments[0].UnwrittenBlobs > 0 {
			f.Detail += " without writing the blobs; a real recovery takes longer"
		}
	}
	if s.Drill != nil {
		f.Detail = "of " + cmp.Or(s.drillIn, s.Drill.Repository) + ", " + f.Detail
	}
	return f
}
