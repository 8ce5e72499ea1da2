package page

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/restore/monitor/search"
	"zodbrepl/restore/node"
)

// Database is what the page shows of one database.
type Database struct {
	Storage     string
	Level       triage.Level
	Problems    []triage.Problem
	Role, Epoch string
	Facts       []Fact
	Copies      []Copy
	Advice      []Advice
	Clients     []node.Client // of ZEO
	Notes       []string
	Read        time.Time // when the status was read
	IsOld       bool      // it could not be refreshed
	// IsUnverified: the bytes of a copy were never verified.
	IsUnverified bool

	Past         *Past   // nil: it is not read yet
	Late         []Delay // times in which a standby lacked something
	IsSearchable bool

	// The pictures of the Past continue with these.
	BacksUp  bool          // Data.fs is on this host, and is no standby's, so the waits of commits are known
	IsMaster bool          // nothing keeps it from being one, so its Data.fs shows whether the database has changed
	Pruned   time.Time     // when the last prune began
	Waiting  time.Time     // since when a transaction has had no backup; zero: all have one
	MaxWait  time.Duration // the limit of that; 0: there is none
}

// Fact is the short answer to a question.
type Fact struct {
	Name, Value, Detail string
	Level               triage.Level
}

// Copy is a repository or a standby.
type Copy struct {
	Kind, Where, Has, Detail string
	Reach, Evidence          string
	Holds                    []string
	IsBehind                 bool
	IsStuck                  bool // nothing arrives there, or from there
	IsUnknown                bool // its state cannot be read
	IsAccepted               bool // a person has accepted its damage
}

// The kinds of a Copy.
const (
	KindRepository = "repository"
	KindStandby    = "standby"
)

// Advice is a note about a copy that is no problem.
type Advice struct {
	Where, Text string
	Next        []string
}

// siteView is a Database for the template.
type siteView struct {
	Database
	Read        Moment
	Past        *pastView
	Form        *formView
	Lags        []lagView
	Copies      []copyView
	More        int // copies that are not shown
	Clients     []node.Client
	MoreClients int
	Notes       []string
}

// pastView is what the page shows of a Past, as it was when that was read.
type pastView struct {
	Read     Moment
	Problem  *triage.Problem
	Timeline *timelineView
	Chains   *chainsView
	Commits  []commitView
}

type copyView struct {
	Copy
	Level triage.Level
	// IsPlain: it has no problem of its own, but is not known to have everything. It gets no green mark.
	IsPlain bool
}

// hasPastProblem reports whether the reading of the Past has found something to do.
func (d Database) hasPastProblem() bool {
	if d.Past == nil || d.Past.Problem == "" {
		return false
	}
	isAccepted := func(c Copy) bool { return c.IsAccepted && c.Where == d.Past.where }
	return !d.Past.damaged || !slices.ContainsFunc(d.Copies, isAccepted)
}

// withPastProblem adds what only the reading of the Past has found. If the list has a problem about that repository
// already, it is probably the same fault, and only the database's section shows it.
func (d Database) withPastProblem(now time.Time) Database {
	if !d.hasPastProblem() {
		return d
	}
	p := d.Past.problem()
	if slices.ContainsFunc(d.Problems, func(o triage.Problem) bool { return o.About == "" || o.About == p.About }) {
		return d
	}
	if read := d.Past.readAt(now); read.IsOld() {
		p.Text += " (as of " + read.Seconds() + ")"
	}
	d.Problems, d.Level = append(slices.Clip(d.Problems), p), triage.Worst(d.Level, p.Level)
	return d
}

func viewOf(d Database, now time.Time) siteView {
	v := siteView{Database: d, Read: Moment{d.Read, now}}
	v.Storage = clip(d.Storage)
	if d.IsSearchable {
		v.Form = &formView{Storage: d.Storage}
	}
	v.Facts = slices.Clone(d.Facts)
	for i, f := range d.Facts {
		v.Facts[i].Detail = clip(f.Detail)
	}
	v.Notes = messages(d.Notes)
	v.Advice = nil
	for _, a := range d.Advice {
		v.Advice = append(v.Advice, Advice{clip(a.Where), message(a.Text), messages(a.Next)})
	}
	d.Copies, v.More = shorten(d.Copies)
	for _, c := range d.Copies {
		v.Copies = append(v.Copies, d.mark(c))
	}
	v.Facts = append(v.Facts, standbyFacts(v.Copies)...)
	d.Clients, v.MoreClients = shorten(d.Clients)
	for _, c := range d.Clients {
		v.Clients = append(v.Clients, node.Client{Label: line(c.Label), Address: line(c.Address)})
	}
	if len(d.Late) > 0 {
		v.Lags = append(v.Lags, lagOf("Behind the repository", d.Late, 0, Moment{now, now}))
	}
	if d.Past != nil {
		if v.Past = pastOf(d, now); v.Past.Chains != nil && d.BacksUp {
			v.Lags = append(v.Lags, backupLag(d, now))
		}
	}
	return v
}

// standbyFacts returns the state of the worst standby in a word, or nothing if there is none.
func standbyFacts(copies []copyView) []Fact {
	standbys := slices.DeleteFunc(slices.Clone(copies), func(c copyView) bool { return c.Kind != KindStandby })
	if len(standbys) == 0 {
		return nil
	}
	slices.SortStableFunc(standbys, func(a, b copyView) int { return triage.Graver(a.Level, b.Level) })
	worst := standbys[0]
	behind := slices.IndexFunc(standbys, func(c copyView) bool { return c.IsBehind })
	if behind >= 0 && worst.Level == triage.OK {
		worst = standbys[behind]
	}

	f := Fact{Name: "Standby", Value: "up to date", Detail: worst.Where, Level: worst.Level}
	if len(standbys) > 1 {
		f.Name = fmt.Sprintf("Worst of %d standbys", len(standbys))
	}
	switch {
	case worst.IsUnknown:
		f.Value = "not known"
	case worst.IsBehind && !worst.IsStuck:
		f.Value = "behind"
	case worst.Level != triage.OK:
		f.Value = "has a problem"
	}
	return []Fact{f}
}

// readAt returns when the Past was read.
func (p Past) readAt(now time.Time) Moment { return Moment{cmp.Or(p.read, now), now} }

func pastOf(d Database, now time.Time) *pastView {
	p := *d.Past
	v := &pastView{Read: p.readAt(now)}
	if p.Problem != "" {
		v.Problem = new(p.problem())
		v.Problem.Text = message(v.Problem.Text)
	}
	v.Timeline = timelineOf(p, d.IsMaster, v.Read)
	if v.Chains = chainsOf(p, v.Read); v.Chains != nil {
		if !d.Pruned.IsZero() {
			v.Chains.Text += ", pruned " + Moment{d.Pruned, now}.Ago()
		}
		if p.Prunes {
			v.Chains.Text += "; " + p.nextPrune()
		}
	}
	for _, c := range p.Recent {
		shown := commitOf(c)
		if d.IsSearchable {
			shown.Link = searchLink(d.Storage, search.Form{From: shown.TID, To: shown.TID})
		}
		v.Commits = append(v.Commits, shown)
	}
	return v
}

// mark returns a copy with the gravest level of the problems that concern it.
func (d Database) mark(c Copy) copyView {
	v := copyView{Copy: c, IsPlain: c.IsBehind}
	v.Where, v.Has = clip(c.Where), message(c.Has)
	v.Evidence = message(c.Evidence)
	v.Holds = messages(c.Holds)
	if d.hasPastProblem() && d.Past.where == c.Where {
		v.Level = d.Past.problem().Level
	}
	for _, p := range d.Problems {
		// A problem about no copy, as a split brain or a status that is old, may concern each of them.
		if p.About == c.Where || p.About == "" && c.IsStuck {
			v.Level = triage.Worst(v.Level, p.Level)
		}
		v.IsPlain = v.IsPlain || p.About == ""
	}
	if c.IsUnknown && v.Level == triage.OK {
		v.Level = triage.Unknown
	}
	if c.IsStuck && v.Level == triage.OK {
		v.Level = triage.Warning
	}
	v.IsPlain = v.IsPlain && v.Level == triage.OK
	return v
}
