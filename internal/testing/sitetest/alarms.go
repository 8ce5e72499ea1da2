package sitetest

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"
)

// cause is something that is wrong now, by the model.
type cause struct {
	text  string
	names *regexp.Regexp // matches a problem of check that it explains
}

// repeatedWithin is the longest outage, a week until the next verification, and the 30 days for which check remembers
// that a copy was healed.
const repeatedWithin = (50 + 7 + 30) * day

// causes returns all that justifies an alarm.
func (s *site) causes() (all []cause) {
	add := func(text, pattern string) { all = append(all, cause{text, regexp.MustCompile(pattern)}) }
	if s.fullDisk != "" {
		add(s.fullDisk+" is nearly full", s.nameOf(s.fullDisk)+`.*(free|space|full)|drill`)
	}
	if s.down != "" {
		add(s.down+" is down", s.nameOf(s.down))
	}
	for text, pattern := range s.missed {
		add(text, pattern)
	}
	for _, where := range s.copies() {
		if harmed := s.harmed(where); len(harmed) > 0 {
			add(harmed[0].path()+" is "+string(s.harmOf(harmed[0])), s.nameOf(where))
		}
		if times := s.harmedAt[where]; len(times) > 1 && time.Since(times[len(times)-2]) < repeatedWithin {
			add(where+" was harmed again", s.nameOf(where)+`.* repeated damage`)
		}
	}
	return all
}

// noteResult keeps the causes that only the next run of a weekly job can end: that job has left its work undone.
func (s *site) noteResult(host, job string, code int) {
	text := undone(host, job)
	delete(s.missed, text)
	switch {
	case job == "drill" && code != 0 && s.fullDisk != "":
		s.missed[text] = "^drill of .* failed without a result"
	case job == "verify" && host == s.standby && s.down == directory:
		s.missed[text] = "^verify of .* failed without a result"
	case job == "verify" && host == s.master && (code != 0 || slices.Contains(s.stores(), s.down)):
		s.missed[text] = "has not been verified|^the audit of .* failed without a result"
	}
}

func undone(host, job string) string { return job + " on " + host + " has its work still to do" }

// nameOf returns a regular expression for the way in which the product names a copy, a disk or a host.
func (s *site) nameOf(what string) string {
	switch {
	case what == bucket:
		return "s3://memory/bucket"
	case !strings.HasSuffix(what, "/"):
		return what
	}
	return regexp.QuoteMeta(s.path(what)) + `($|[^-])` // the directory may have been replaced
}

// problems returns those that check reports on the hosts that are up.
func (s *site) problems() (all []string) {
	for _, host := range []string{s.master, s.standby} {
		if !s.isUp(host) {
			continue
		}
		var result struct{ Findings []struct{ Finding string } }
		code := s.query(host, &result, "check")
		if code != 0 && len(result.Findings) == 0 {
			s.fail("alarms: check on %s exits with code %d, and names no problem", host, code)
		}
		for _, f := range result.Findings {
			s.note("problem: %s", f.Finding)
			all = append(all, f.Finding)
		}
	}
	return all
}

// query decodes the JSON of a command.
func (s *site) query(host string, result any, command ...string) (code int) {
	code, printed := s.run(host, append(command, "--json")...)
	_, object, _ := strings.Cut(printed, "{")
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(result); err != nil {
		s.fail("alarms: %s on %s prints no result: %v", command[0], host, err)
	}
	return code
}

// calm lets two days pass without an event or an operator. Then each problem of check must have a cause, and without
// problems each copy must hold what its policy says. It returns the problems.
func (s *site) calm() (problems []string) {
	s.note("two calm days")
	harmed := s.harmed(s.stores()...)
	s.pass(day)
	// If a prune has removed the harmed files, the next audit learns that, and the prunes after it end their holds.
	if s.arePruned(harmed) && s.surplus() != nil {
		s.pass(day)
	}
	s.pass(day)
	return s.requireCauses()
}

// arePruned reports whether there were harmed files, and all are gone with their chains.
func (s *site) arePruned(harmed []need) bool {
	isThere := func(n need) bool { return s.files[n.path()].decoded != nil }
	return len(harmed) > 0 && len(s.harmed(s.stores()...)) == 0 && !slices.ContainsFunc(harmed, isThere)
}

// calmDown is calm, and then waits for the weekly jobs if only they can end a problem.
func (s *site) calmDown() (problems []string) {
	if problems = s.calm(); problems == nil || len(s.missed) == 0 {
		return problems
	}
	s.pass(7 * day)
	return s.requireCauses()
}

// requireCauses is the end of calm.
func (s *site) requireCauses() (problems []string) {
	if s.hasJustBegunAChain() && s.surplus() != nil { // that has let chains expire since the last prune
		s.pass(day)
	}
	s.forgetExpired()
	s.requireRetained()
	problems, causes := s.problems(), s.causes()
	for _, problem := range problems {
		explains := func(c cause) bool { return c.names.MatchString(problem) || heldWarning.MatchString(problem) }
		if !slices.ContainsFunc(causes, explains) {
			s.fail("alarms: two days after the last event, check reports: %s\nthe causes that exist: %q",
				problem, textsOf(causes))
		}
	}
	s.requirePolicy(problems)
	if problems == nil {
		s.requireWhole()
		s.isDisturbed = s.fullDisk != "" || s.down != ""
	}
	return problems
}

// hasJustBegunAChain reports whether the master's last backup was a full one, which has become due on an idle site.
func (s *site) hasJustBegunAChain() bool {
	all := s.increments(s.master + repository)
	last := all[len(all)-1]
	return last.Content.Start == 0 && time.Since(last.Created) < time.Hour
}

func textsOf(causes []cause) (texts []string) {
	for _, c := range causes {
		texts = append(texts, c.text)
	}
	return texts
}

// areHealed reports whether there were injuries, and nothing is left of them that the jobs of the hosts cannot see.
func (s *site) areHealed(injuries []injury) bool {
	isLeft := func(i injury) bool {
		f := s.files[i.path()]
		return i.noticed() == byKeyHolder || !s.holds(f, i.was.plain) || f.Frozen
	}
	return len(injuries) > 0 && !slices.ContainsFunc(injuries, isLeft) && len(s.harmed(s.copies()...)) == 0
}

// awaitAllClear requires the alarms of healed injuries to end. Those of wrong bytes may wait for the next verify.
func (s *site) awaitAllClear(injuries []injury) {
	hasWrongBytes := slices.ContainsFunc(injuries, func(i injury) bool { return i.noticed() == byVerify })
	if hasWrongBytes {
		s.pass(s.untilNext("verify") + time.Minute)
	}
	s.calmDown()
}
