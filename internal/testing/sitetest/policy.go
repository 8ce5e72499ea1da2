package sitetest

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// heldWarning matches the problem of check about expired backups that have been held for heldWarningAfter.
var heldWarning = regexp.MustCompile(`expired chains? .* kept for`)

const heldWarningAfter = 7 * day

// whyRetained returns why a policy with that keep-within is sure to retain a recovery point, or "". newest is the
// newest point of the site. A day of the policy may have 23 hours.
func (l ledger) whyRetained(within time.Duration, point, newest claim) string {
	if name := l.names[point.name]; name != "" {
		return "has the name " + name
	}
	if age := newest.Created.Sub(point.Created); age < within-time.Hour {
		return fmt.Sprintf("is %.1f days before the newest, with keep-within %dd", age.Hours()/24, within/day)
	}
	return ""
}

// leastAge returns the age of an increment that retention is sure of, whether it judges by the recovery points of the
// increment's copy or by those of all copies that are up.
func (s *site) leastAge(c claim) time.Duration {
	var own, all []time.Time
	for _, o := range s.claims {
		if o.isOver || o.Content == nil {
			continue
		}
		if o.where == c.where {
			own = append(own, o.Created)
		}
		if o.where == c.where || o.where != s.down && slices.Contains(s.stores(), o.where) {
			all = append(all, o.Created)
		}
	}
	return min(ageAmong(own, c.Created), ageAmong(all, c.Created))
}

// ageAmong counts from the newest of some points, and takes the longest pause for no longer than the second longest.
func ageAmong(points []time.Time, point time.Time) time.Duration {
	slices.SortFunc(points, time.Time.Compare)
	pauses := []time.Duration{day, day}
	for i, next := range points[1:] {
		pauses = append(pauses, next.Sub(points[i]))
	}
	slices.Sort(pauses)
	return points[len(points)-1].Sub(point) - pauses[len(pauses)-1] + pauses[len(pauses)-2]
}

// expired returns the last increment of each chain of a copy that retention is sure to have no use for.
func (s *site) expired(where string) (ends []claim) {
	all, isNeeded := s.increments(where), map[position]bool{}
	for _, c := range all {
		if s.leastAge(c) <= s.keeps(where) {
			isNeeded[c.Content.Full] = true
		}
	}
	for name := range s.names {
		isNeeded[s.points[name].Content.Full] = true
	}
	for _, c := range slices.Backward(all) { // the bases of a patch come before it
		if isNeeded[c.Content.Full] && c.Content.Patch != nil && s.Patches.in(where) && !s.hasWhole(c) {
			if base, ok := s.claims[where+c.Content.Patch.Base.path()]; ok {
				isNeeded[base.Content.Full] = true
			}
		}
	}
	for i, c := range all {
		if !isNeeded[c.Content.Full] && all[i+1].Content.Full != c.Content.Full {
			ends = append(ends, c)
		}
	}
	return ends
}

func (s *site) hasWhole(c claim) bool {
	return s.holds(s.files[c.where+c.Content.File], c.needs[c.Content.File]) && !s.hasPatch(c)
}

// surplus returns the expired chains that the master could remove from the copies that it reaches.
func (s *site) surplus() (ends []claim) {
	for _, where := range s.stores() {
		if where != s.down && (where != bucket || s.policy == nil) {
			ends = append(ends, s.expired(where)...)
		}
	}
	return ends
}

// forgetExpired ends the claims to increments that were deleted by hand, once the policy would have let them go. No
// mark of a prune names them.
func (s *site) forgetExpired() {
	for _, where := range s.stores() {
		all, isRetained := s.increments(where), map[position]bool{}
		for _, c := range all {
			if all[len(all)-1].Created.Sub(c.Created) <= s.keeps(where) {
				isRetained[c.Content.Full] = true
			}
		}
		s.endClaims(func(c claim) bool {
			return c.where == where && c.Content != nil && !isRetained[c.Content.Full] && s.isGone(c)
		})
	}
}

// forgetExpiredEnd reports whether a removed file was the last log entry of an expired chain in the bucket, and then
// expects it no longer. Such a chain is still there only because the bucket denies deletions, so nobody misses it.
func forgetExpiredEnd(s *site, n need) bool {
	isIt := func(c claim) bool { return c.where == n.where && c.name == n.name }
	if n.where != bucket || s.policy == nil || !slices.ContainsFunc(s.expired(bucket), isIt) {
		return false
	}
	s.endClaims(isIt)
	return true
}

// hold is an element of "holds" in the JSON of status.
type hold struct{ Repository, Subject, Reason string }

// requirePolicy is for a site that has had two calm days. A copy may keep an expired chain only under a hold that
// status shows and that has a cause. After a week, the hold must be among the problems of check.
func (s *site) requirePolicy(problems []string) {
	surplus := s.surplus()
	if surplus == nil {
		return
	}
	var status struct{ Holds []hold }
	s.query(s.master, &status, "status")
	s.note("holds: %+v", status.Holds)
	for _, c := range surplus {
		kept, copyName := c.where+c.name, regexp.MustCompile(s.nameOf(c.where))
		holds := slices.DeleteFunc(slices.Clone(status.Holds), func(h hold) bool {
			return !copyName.MatchString(h.Repository)
		})
		if len(holds) == 0 {
			s.fail("alarms: the chain of %s has expired and stays, but status shows no hold there", kept)
		}
		for _, h := range holds {
			if !slices.ContainsFunc(s.causes(), func(c cause) bool { return c.names.MatchString(h.Subject) }) {
				s.fail("alarms: the chain of %s has expired, and is held without a cause: %+v", kept, h)
			}
		}

		if s.heldSince[kept].IsZero() {
			s.heldSince[kept] = time.Now()
		}
		warns := func(problem string) bool { return heldWarning.MatchString(problem) && copyName.MatchString(problem) }
		if time.Since(s.heldSince[kept]) > heldWarningAfter && !slices.ContainsFunc(problems, warns) {
			s.fail("alarms: the chain of %s has been held for over a week, and check does not warn of that", kept)
		}
	}
}
