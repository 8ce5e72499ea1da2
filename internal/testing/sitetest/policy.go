package sitetest

import (
	"regexp"
	"slices"
	"time"
)

// heldWarning matches the problem of check about expired backups that have been held for heldWarningAfter.
var heldWarning = regexp.MustCompile(`expired chains? .* kept for`)

const heldWarningAfter = 7 * day

// expired returns the last increment of each chain of a copy that retention is sure to have no use for.
func (s *site) expired(where string) (ends []claim) {
	all, isNeeded := s.increments(where), map[position]bool{}
	for _, c := range all {
		if s.leastAge(c) <= s.keeps(where) {
			isNeeded[c.Content.Full] = true
		}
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

// requireSince fails unless a copy has each increment that the master has made since a time and still has, from the
// copy's first one on.
func (s *site) requireSince(where string, since time.Time) {
	first := s.increments(where)[0]
	for _, c := range s.increments(s.master + repository) {
		if _, ok := s.claims[where+c.name]; !ok && c.Created.After(since) && c.name > first.name {
			s.fail("alarms: check is OK, but %s has never got %s", where, c.name)
		}
	}
}
