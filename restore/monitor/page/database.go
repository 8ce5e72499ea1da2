package page

import (
	"cmp"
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
	IsStandby bool
	IsMaster  bool          // nothing keeps it from being one, so its Data.fs shows whether the database has changed
	Pruned    time.Time     // when the last prune began
	Waiting   time.Time     // since when a transaction has had no backup; zero: all have one
	MaxWait   time.Duration // the limit of that; 0: there is none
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
}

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

// withPastProblem adds what only the reading of the Past has found. If the list has a problem about that repository
// already, it is probably the same fault, and only the database's section shows it.
func (d Database) withPastProblem(now time.Time) Database {
	if d.Past == nil || d.Past.Problem == "" {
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
	for _, note := range d.Notes {
		v.Notes = append(v.Notes, clip(note))
	}
	d.Copies, v.More = shorten(d.Copies)
	for _, c := range d.Copies {
		v.Copies = append(v.Copies, d.mark(c))
	}
	d.Clients, v.MoreClients = shorten(d.Clients)
	for _, c := range d.Clients {
		v.Clients = append(v.Clients, node.Client{Label: line(c.Label), Address: line(c.Address)})
	}
	if len(d.Late) > 0 {
		v.Lags = append(v.Lags, lagOf("Behind the repository", d.Late, 0, Moment{now, now}))
	}
	if d.Past != nil {
		if v.Past = pastOf(d, now); v.Past.Chains != nil && d.Facts != nil {
			v.Lags = append(v.Lags, backupLag(d, now))
		}
	}
	return v
}

// readAt returns when the Past was read.
func (p Past) readAt(now time.Time) Moment { return Moment{cmp.Or(p.read, now), now} }

func pastOf(d Database, now time.Time) *pastView {
	p := *d.Past
	v := &pastView{Read: p.readAt(now)}
	if p.Problem != "" {
		v.Problem = new(p.problem())
		v.Problem.Text = clip(v.Problem.Text)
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
	v.Where, v.Has = clip(c.Where), clip(c.Has)
	if p := d.Past; p != nil && p.Problem != "" && p.where == c.Where {
		v.Level = p.problem().Level
	}
	for _, p := range d.Problems {
		// A problem about no copy, as a split brain or a status that is old, may concern each of them.
		if p.About == c.Where || p.About == "" && c.IsStuck {
			v.Level = triage.Worst(v.Level, p.Level)
		}
		v.IsPlain = v.IsPlain || p.About == ""
	}
	if c.IsStuck && v.Level == triage.OK {
		v.Level = triage.Warning
	}
	v.IsPlain = v.IsPlain && v.Level == triage.OK
	return v
}
