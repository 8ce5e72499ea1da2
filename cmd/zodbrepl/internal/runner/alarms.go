package runner

import (
	"regexp"
	"slices"
	"sync"
	"time"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/restore/monitor"
)

// alarms decides when the result of check is worth a notification. A job that restarts or a request that fails shows
// in one check, and must wake nobody. So a level counts once it has been there, or gone, for a while.
type alarms struct {
	confirm, unknown time.Duration // for how long; the second is for the beginning of UNKNOWN

	levels map[triage.Level]presence
}

type presence struct {
	isThere bool
	since   time.Time
}

// judge returns the findings to report. isSettled is false while it is too early to report anything, also an end.
func (a *alarms) judge(found []monitor.Finding, now time.Time) (confirmed []monitor.Finding, isSettled bool) {
	if a.levels == nil {
		a.levels = map[triage.Level]presence{}
	}

	var pending []triage.Level
	for _, level := range []triage.Level{triage.Warning, triage.Critical, triage.Unknown} {
		isThere := slices.ContainsFunc(found, func(f monitor.Finding) bool { return f.Level == level })
		if isThere != a.levels[level].isThere {
			a.levels[level] = presence{isThere, now}
		}
		limit := a.confirm
		if isThere && level == triage.Unknown {
			limit = a.unknown
		}
		if now.Sub(a.levels[level].since) < limit {
			pending = append(pending, level)
		}
	}

	for _, f := range found {
		if f.Level != triage.OK && !slices.Contains(pending, f.Level) {
			confirmed = append(confirmed, f)
		}
	}
	return confirmed, len(pending) == 0 || slices.ContainsFunc(confirmed, isGrave)
}

// hasJustChanged reports whether another check soon would settle something.
func (a *alarms) hasJustChanged(now time.Time) bool {
	for _, p := range a.levels {
		if now.Sub(p.since) < a.confirm {
			return true
		}
	}
	return false
}

func isGrave(f monitor.Finding) bool { return f.Level > triage.Warning }

// quantities matches the figures in a text, with their units.
var quantities = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?:[\s(]+\d\S*(?: \pL+\b)?)+`) })

// problemOf returns a finding as a problem that stays the same while its figures change.
func problemOf(f monitor.Finding) notify.Problem {
	topic := f.Level.String() + " " + quantities().ReplaceAllString(" "+f.Text, " ")
	id := fault.IdentityOf(fault.New(nil, "a problem of check").About(topic))
	return notify.Problem{ID: id, Text: f.Level.String() + " - " + f.Text, Next: f.Next.String(),
		IsWarning: !isGrave(f)}
}
