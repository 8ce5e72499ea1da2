package page

import (
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
)

// timelineView is the picture of what can be recovered.
type timelineView struct {
	Text   string
	Lanes  []lane    // of the events
	Bars   []bar     // in the order of drawing
	Ticks  []dayTick // of the axis
	Legend []look
	Lines  []timeLine // all of it in words, the newest first
	More   int        // lines that are not shown
}

// look is how a kind of range is drawn: Class names its pattern.
type look struct{ Class, Name string }

// The looks, in the order of drawing: a short range that cannot be recovered must not be covered.
var (
	lookStored     = look{"stored", "recoverable"}
	lookJournal    = look{"journal", "recoverable from the live journal"}
	lookLater      = look{"later", "no backup yet"}
	lookUnexamined = look{"unexamined", "repozo's backups, not examined"}
	lookGap        = look{"gap", "gap: not recoverable"}
	lookDamaged    = look{"damaged", "damaged or unreadable"}

	looks = []look{lookStored, lookJournal, lookLater, lookUnexamined, lookGap, lookDamaged}
)

var lookOfKind = map[catalog.Kind]look{catalog.Stored: lookStored, catalog.Journal: lookJournal,
	catalog.Unexamined: lookUnexamined, catalog.Gap: lookGap, catalog.Damaged: lookDamaged}

// stretch is a time with one look.
type stretch struct {
	look
	from, to time.Time
	last     filestorage.TID // of a recoverable stretch before one that is not; else 0
}

type bar struct{ Class, X, Width, Title string }

// lane has the events of one kind, which Class names.
type lane struct {
	Class   string
	Markers []marker
}

type marker struct{ X, Title, Label, Anchor string }

type event struct {
	at          time.Time
	label, text string
}

// timeLine is a range or an event in words.
type timeLine struct {
	Class, When, Text string
	IsEvent           bool
	at                time.Time
}

// Distances on the axis, as parts of its length.
const (
	thinnest = 0.006 // bar
	nearest  = 0.04  // markers
	letter   = 0.011 // of a label, in the narrowest window that shows labels
)

// timelineOf draws the recovery points. isMaster: the end of Data.fs shows whether the database has changed since the
// last of them.
func timelineOf(p Past, isMaster bool, read Moment) *timelineView {
	r := p.recovery
	if r == nil || len(r.ranges) == 0 {
		return nil
	}
	stretches := stretchesOf(p, isMaster, read.Time)
	a := newAxis(stretches[0].from, read.Time)
	v := &timelineView{Text: summaryOf(r.ranges), Ticks: a.ticks(read)}
	for _, l := range looks {
		isDrawn := false
		for _, s := range stretches {
			if s.look != l {
				continue
			}
			when, text := brief(s.from)+" to "+brief(s.to), l.Name
			if s.last != 0 {
				text += " up to --at " + s.last.String()
			}
			v.Lines = append(v.Lines, timeLine{Class: l.Class, When: when, Text: text, at: s.from})
			x, width := a.at(s.from), a.at(s.to)-a.at(s.from)
			if l != lookLater {
				width = max(width, thinnest)
			}
			v.Bars, isDrawn = append(v.Bars, bar{l.Class, percent(min(x, 1-width)), percent(width),
				brief(s.from) + " to " + dated(s.to) + ": " + l.Name}), true
		}
		if isDrawn || l == lookStored || l == lookJournal || l == lookGap {
			v.Legend = append(v.Legend, l)
		}
	}
	packs, promotions, names := eventsOf(r)
	v.addLane("name", names, a)
	v.addLane("promotion", promotions, a)
	v.addLane("pack", packs, a)
	slices.SortStableFunc(v.Lines, func(a, b timeLine) int { return b.at.Compare(a.at) })
	v.Lines, v.More = shorten(v.Lines)
	return v
}

// stretchesOf returns the time from the first recovery point up to now, the oldest first.
func stretchesOf(p Past, isMaster bool, now time.Time) (all []stretch) {
	ranges := p.recovery.ranges
	for i, r := range ranges {
		s := stretch{look: lookOfKind[r.Kind], from: r.From.Time(), to: r.To.Time()}
		isCutOff := p.recovery.hidden
		if i+1 < len(ranges) {
			isCutOff = !ranges[i+1].Kind.Recoverable()
		}
		if r.Kind.Recoverable() && isCutOff { // as a value of --at, its last second would end in the gap
			s.last = r.To
		}
		all = append(all, s)
	}
	last, newest := &all[len(all)-1], ranges[len(ranges)-1]
	if p.recovery.hidden {
		return append(all, stretch{look: lookDamaged, from: last.to, to: now})
	}
	// The last recovery point is the state of the database until the next commit.
	switch i := slices.IndexFunc(p.Recent, func(c Commit) bool { return c.TID == newest.To }); {
	case !isMaster || !newest.Kind.Recoverable():
	case i > 0:
		last.to = p.Recent[i-1].Time
	case i == 0 || len(p.Recent) > 0 && p.Recent[0].TID < newest.To: // it was backed up after Data.fs was read
		if now.After(last.to) {
			last.to = now
		}
	}
	if now.After(last.to) {
		all = append(all, stretch{look: lookLater, from: last.to, to: now})
	}
	return all
}

// summaryOf says in one line what can be recovered.
func summaryOf(ranges []catalog.Range) string {
	var first, last filestorage.TID
	gaps, pending := 0, 0
	for _, r := range ranges {
		switch {
		case !r.Kind.Recoverable():
			pending++
		case first == 0:
			first, last, pending = r.From, r.To, 0
		default:
			last, gaps, pending = r.To, gaps+min(pending, 1), 0
		}
	}
	if first == 0 {
		return "None is known to be recoverable"
	}
	text := fmt.Sprintf("%s to %s", brief(first.Time()), dated(last.Time()))
	if gaps > 0 {
		text += ", with " + fault.Count(gaps, "gap")
	}
	return text
}

func eventsOf(r *recoveryPoints) (packs, promotions, names []event) {
	for _, p := range r.packs {
		packs = append(packs, event{at: p.Found, text: "full backup after a pack up to " + brief(p.To.Time())})
	}
	for _, p := range r.promotions {
		promotions = append(promotions, event{p.At, fmt.Sprint("epoch ", p.Epoch),
			fmt.Sprintf("%s was promoted to epoch %d", clip(p.Host), p.Epoch)})
	}
	for _, m := range r.names {
		e := event{m.TID.Time(), clip(m.Name), "--at " + clip(fault.Quote("name:"+m.Name))}
		if !m.isRecoverable {
			e.label, e.text = "not here: "+e.label, "name "+clip(m.Name)+": not among these recovery points"
		}
		names = append(names, e)
	}
	return packs, promotions, names
}

// addLane adds the events of a kind. One that is close to a later one shares its marker.
func (v *timelineView) addLane(class string, events []event, a axis) {
	slices.SortStableFunc(events, func(a, b event) int { return b.at.Compare(a.at) })
	var groups [][]event
	for _, e := range events {
		v.Lines = append(v.Lines, timeLine{Class: class, When: brief(e.at), Text: e.text, IsEvent: true, at: e.at})
		switch n := len(groups) - 1; {
		case e.at.Before(a.begin.Add(-time.Second)):
		case n >= 0 && a.at(groups[n][0].at)-a.at(e.at) < nearest:
			groups[n] = append(groups[n], e)
		default:
			groups = append(groups, []event{e})
		}
	}
	l, right := lane{Class: class}, 1.0 // from right on, the lane is taken
	for i, g := range groups {
		x, left := a.at(g[0].at), 0.0
		if i+1 < len(groups) {
			left = a.at(groups[i+1][0].at) + nearest/2
		}
		m := marker{X: percent(x), Title: dated(g[0].at) + ": " + g[0].text, Label: g[0].label}
		if len(g) > 1 {
			m.Title, m.Label = m.Title+fmt.Sprintf(", and %d more", len(g)-1), m.Label+fmt.Sprintf(" +%d", len(g)-1)
		}
		// Letters that take several bytes may be twice as wide.
		width := nearest/2 + letter*float64(min(len(m.Label), 2*utf8.RuneCountInString(m.Label)))
		switch {
		case x+width < right:
			m.Anchor, right = "start", x-nearest/2
		case x-width > left:
			m.Anchor, right = "end", x-width
		default:
			m.Label, right = "", x-nearest/2
		}
		l.Markers = append(l.Markers, m)
	}
	if len(l.Markers) > 0 {
		v.Lanes = append(v.Lanes, l)
	}
}
