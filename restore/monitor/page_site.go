package monitor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/units"
	"zodbrepl/restore/internal/search"
	"zodbrepl/restore/node"
)

// siteView is a database on the page.
type siteView struct {
	Storage     string
	Level       Level
	Role, Epoch string
	Read        moment // of the status
	IsOld       bool
	Past        *pastView
	Form        *formView
	Facts       []fact
	Lags        []lagView
	Copies      []copyView
	More        int           // copies that are not shown
	Clients     []node.Client // of ZEO
	MoreClients int
	Notes       []string
}

// pastView is what the page shows of a Past, as it was when that was read.
type pastView struct {
	Read     moment
	Problem  *Finding
	Timeline *timelineView
	Chains   *chainsView
	Commits  []commitView
}

// fact is the short answer to a question.
type fact struct {
	Name, Value, Detail string
	Level               Level
}

// copyView is a repository or a standby.
type copyView struct {
	Kind, Where, Has, Detail string
	Level                    Level
	// IsPlain: it has no problem of its own, but is not known to have everything. It gets no green mark.
	IsPlain bool
}

func viewOf(s Site, now time.Time) siteView {
	v := siteView{Storage: clip(s.Storage), Level: s.Level, Role: "Role not known", Read: moment{s.Read, now},
		IsOld: s.isOld && s.Status != nil}
	at := func(t time.Time) moment { return moment{t, now} }
	if s.isSearchable {
		v.Form = &formView{Storage: s.Storage}
	}
	if s.Past != nil {
		v.Past = pastOf(*s.Past, s, now)
	}
	if s.Level == OK {
		v.Notes = append(v.Notes, clip(s.Summary))
	}
	if s.Status == nil {
		return v
	}
	st := *s.Status
	if st.Data != "" {
		v.Notes = append(v.Notes, clip(st.Data), units.Bytes(st.Size))
	}
	v.Role = roleText(st)
	if v.Role == "Master" || st.Epoch > 0 { // one that never was a standby has no state, and is in the first
		v.Epoch = fmt.Sprintf("epoch %d", max(st.Epoch, 1))
	}
	if st.Lineage != "" {
		v.Notes = append(v.Notes, "lineage "+clip(st.Lineage))
	}
	switch {
	case st.Live == nil:
	case *st.Live:
		v.Notes = append(v.Notes, "a live backup is running")
	default:
		v.Notes = append(v.Notes, "no live backup is running")
	}
	if st.Role == string(node.Standby) {
		v.Facts = standbyFacts(st, s.isUnpolled, at)
	} else {
		v.Facts = masterFacts(st, at)
	}
	v.Facts = append(v.Facts, drillFact(st, at))
	for i, c := range st.Copies {
		if i == maxShown {
			v.More = len(st.Copies) - i
			break
		}
		v.Copies = append(v.Copies, copyOf(c, s, at))
	}
	if c := st.Clients; c != nil {
		v.Facts = append(v.Facts, fact{Name: "ZEO clients", Value: fmt.Sprint(len(c.Connected)), Detail: fault.Count(
			c.Requests, "request") + ", " + fault.Count(c.Refused, "refused write")})
		shown := min(len(c.Connected), maxShown)
		v.MoreClients = len(c.Connected) - shown
		for _, client := range c.Connected[:shown] {
			v.Clients = append(v.Clients, node.Client{Label: line(client.Label), Address: line(client.Address)})
		}
	}
	if len(s.Late) > 0 {
		v.Lags = append(v.Lags, lagOf("Behind the repository", s.Late, 0, at(now)))
	}
	if v.Past != nil && v.Past.Chains != nil {
		v.Lags = append(v.Lags, backupLag(*s.Past, s, now))
	}
	return v
}

// readAt returns when the Past was read.
func (p Past) readAt(now time.Time) moment { return moment{cmp.Or(p.read, now), now} }

func pastOf(p Past, s Site, now time.Time) *pastView {
	v := &pastView{Read: p.readAt(now)}
	if p.Problem != "" {
		v.Problem = new(p.finding())
		v.Problem.Text = clip(v.Problem.Text)
	}
	isMaster := s.Status != nil && s.Status.Role != string(node.Standby) && s.Status.isInOrder()
	v.Timeline = timelineOf(p, isMaster, v.Read)
	if v.Chains = chainsOf(p, v.Read); v.Chains != nil {
		if s.Status != nil {
			if pruned := s.Status.Run(hints.Retentions).Began; !pruned.IsZero() {
				v.Chains.Text += ", pruned " + moment{pruned, now}.Ago()
			}
		}
		if p.Prunes {
			v.Chains.Text += "; " + p.nextPrune()
		}
	}
	for _, c := range p.Recent {
		shown := commitOf(c)
		if s.isSearchable {
			shown.Link = searchLink(s.Storage, search.Form{From: shown.TID, To: shown.TID})
		}
		v.Commits = append(v.Commits, shown)
	}
	return v
}

// isInOrder reports whether nothing keeps a node from being the master.
func (s Status) isInOrder() bool {
	var v Verdict
	s.checkRole(&v)
	return len(v.Findings) == 0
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
	case s.Role == string(node.Standby):
		return "Standby"
	case s.Role == string(node.Promoted), s.Role == roleMaster, len(s.Copies) > 0 && s.Copies[0].LastTID != 0:
		return "Master"
	case len(s.Copies) > 0 && !s.Copies[0].Unknown:
		return "Not backed up yet"
	}
	return "Role not known"
}

func standbyFacts(s Status, isUnpolled bool, at func(time.Time) moment) []fact {
	has := fact{Name: "Has everything up to", Value: "nothing yet"}
	if !s.LastTime.IsZero() {
		has.Value, has.Detail = at(s.LastTime).String(), "the last transaction, "+at(s.LastTime).Ago()
	}
	waiting := fact{Name: "Still to be applied", Value: "nothing", Detail: "last applied " + at(s.Applied).Ago()}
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
	return []fact{has, waiting}
}

func masterFacts(s Status, at func(time.Time) moment) []fact {
	safe := fact{Name: "Backed up", Value: "nothing yet"}
	room := fact{Name: "Free space", Value: "not known", Detail: "the repository is on another host"}
	verified := fact{Name: "Verified", Value: "never", Detail: "zodbrepl verify"}
	if len(s.Copies) == 0 {
		safe.Value, safe.Detail = "not known", "no repository is configured"
		return []fact{safe}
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
		return []fact{safe}
	}
	if own.Free == nil {
		return []fact{safe, room}
	}
	room.Value, room.Detail = units.Bytes(*own.Free), ""
	if !own.FullAt.IsZero() {
		room.Detail = "disk full " + at(own.FullAt).Ago()
	} else if own.Full > 0 {
		room.Detail = "the next full backup needs " + units.Bytes(own.Full)
	}
	if !own.Verified.IsZero() {
		verified.Value, verified.Detail = at(own.Verified).Ago(), "all backups up to that time"
	}
	return []fact{safe, room, verified}
}

func drillFact(s Status, at func(time.Time) moment) fact {
	f := fact{Name: "Recovery drill", Value: "never", Detail: "zodbrepl drill"}
	switch d := s.Drill; {
	case d == nil:
	case !d.OK:
		f.Value, f.Detail, f.Level = "failed", at(d.Started).Ago(), Critical
	default:
		f.Value = at(d.Started).Ago()
		f.Detail = "it took " + span(time.Duration(d.Moments[0].Seconds*float64(time.Second)))
	}
	return f
}

// copyOf returns a copy with the gravest level that the site has for it.
func copyOf(c Copy, s Site, at func(time.Time) moment) copyView {
	shown := copyView{Kind: "repository", Where: clip(c.Where), Has: "has everything"}
	if c.Standby {
		shown.Kind = "standby"
	}
	switch isStandby := s.Status.Role == string(node.Standby); {
	case c.Problem != "":
		shown.Has = clip(c.Problem)
	case isStandby && !s.Status.Follows():
		shown.Has = "this standby cannot follow it: " + clip(s.Status.Condition.Name)
	case isStandby && s.Status.LockedBy == 0:
		shown.Has = "this standby does not follow it: watch is not running"
	case isStandby:
		shown.Has = "this standby follows it"
	case c.Missing > 0:
		shown.IsPlain = true
		shown.Has = fmt.Sprintf("is missing %s, %s, since %s", fault.Count(c.Missing, "transaction"),
			units.Bytes(c.Bytes), at(c.Since))
	}
	var room []string
	if c.Size != nil {
		room = append(room, "size "+units.Bytes(*c.Size))
	}
	if c.Daily != nil && *c.Daily > 0 {
		room = append(room, "grows by "+units.Bytes(*c.Daily)+" a day")
	}
	if c.Free != nil {
		room = append(room, units.Bytes(*c.Free)+" free")
	}
	shown.Detail = strings.Join(room, ", ")
	if p := s.Past; p != nil && p.Problem != "" && p.where == c.Where {
		shown.Level = p.finding().Level
	}
	isAffected := c.Problem != "" || s.Status.Role == string(node.Standby) && !s.Status.Follows()
	for _, f := range s.Findings {
		// A finding about no copy, as a split brain or a status that is old, may concern each of them.
		if f.about == c.Where || f.about == "" && isAffected {
			shown.Level = Worst(shown.Level, f.Level)
		}
		shown.IsPlain = shown.IsPlain || f.about == ""
	}
	if isAffected && shown.Level == OK {
		shown.Level = Warning
	}
	shown.IsPlain = shown.IsPlain && shown.Level == OK
	return shown
}
