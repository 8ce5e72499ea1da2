package sitetest

import (
	"os"
	"slices"
	"strings"
	"time"
)

// settle waits the promised time for each injury, verifies the promises, and leaves a healthy site.
func (s *site) settle(injuries ...injury) {
	var last examination
	for _, i := range injuries {
		last = max(last, i.noticed())
	}
	for e := range last + 1 {
		due := slices.DeleteFunc(slices.Clone(injuries), func(i injury) bool { return i.noticed() != e })
		switch {
		case e == byAudit && len(due) > 0:
			s.pass(day - time.Minute)
			if len(s.harmed(s.stores()...)) > 0 { // a backup that has failed leaves the targets to the next
				s.pass(time.Minute)
			}
		case e == byVerify:
			s.pass(s.untilNext("verify") + time.Minute)
		case e == byKeyHolder:
			s.run(keyHolder, "verify", "-r", s.address(bucket, "recovery.key"))
			s.pass(time.Minute)
		}
		if len(s.patched) > 0 { // an expired base is not missed once a whole file has replaced the patch on it
			s.forgetExpired()
		}
		for _, n := range s.harmed(s.copies()...) {
			if at := slices.IndexFunc(due, func(i injury) bool { return i.path() == n.path() }); at >= 0 {
				s.judge(n, due[at].harm, e)
			}
		}
	}
	fromTape := map[string]bool{}
	for _, i := range injuries {
		isNeeded := slices.ContainsFunc(s.needs(i.where), func(n need) bool { return n.name == i.name })
		if s.harmOf(i.need) != "" && s.isExpendable(i.need) {
			s.expendable = append(s.expendable, i.need)
			continue
		}
		if isNeeded && i.name != "Data.fs" && len(s.sources(i.need, s.copies()...)) == 0 {
			s.note("no copy has %s: it comes back from a tape", i.path())
			s.put(i.path(), i.was)
			s.scan()
			fromTape[i.path()] = true
		}
	}
	if len(fromTape) > 0 { // the operator is there anyway
		s.followSteps()
	} else {
		s.followSteps(injuries...)
	}
	s.giveUp()
	// The next audit may restore a dispensable file, and must renew the old lock that a file has on the tape. It also
	// passes an entry from the tape on to a copy that had given it up.
	awaitsAudit := func(n need) bool {
		isOnTape := slices.ContainsFunc(s.stores(), func(where string) bool { return fromTape[where+n.name] })
		hasOldLock := fromTape[n.path()] && s.harmOf(n) == unlocked
		return s.isDispensable(n) || hasOldLock || isOnTape && s.harmOf(n) == removed
	}
	if slices.ContainsFunc(s.needs(s.stores()...), awaitsAudit) {
		s.pass(day)
		s.followSteps()
	}
	// A standby verifies its blobs by the lists of the directory, so damage there may have hidden one.
	isInDirectory := func(i injury) bool { return i.where == directory }
	if slices.ContainsFunc(injuries, isInDirectory) && len(s.harmed(s.standby+live)) > 0 {
		s.pass(s.untilNext("verify") + time.Minute)
		s.followSteps()
	}
	if slices.ContainsFunc(injuries, func(i injury) bool { return i.where == s.standby+live }) {
		s.pass(time.Minute) // one of the skipped backups would learn that the standby is whole again
	}
	s.forgetExpired() // a prune between the operator's steps may have removed the rest of a chain
	s.requireWhole()
	s.isDisturbed, s.expendable = false, nil
}

// judge is for a file that is still harmed after its examination.
func (s *site) judge(n need, suffered harm, e examination) {
	host := s.master
	if n.where == s.standby+live {
		host = s.standby
	}
	if code, _ := s.run(host, "check"); code == 0 {
		if suffered == removed && forgetExpiredEnd(s, n) {
			return
		}
		s.fail("truth: check is OK, but %s is %s", n.path(), s.harmOf(n))
	}
	// A master that has lost transactions may write nowhere.
	if isLive(n.where) || e == byKeyHolder || len(s.files[s.master+live+"Data.fs"].Content) < len(s.db.bytes()) {
		return
	}
	// Without hints, only a backup that succeeds shows whose repository it is, and it reuses the name of a lost entry.
	if s.hasForgotten && n.where == s.master+repository &&
		(s.files[n.where+"hints/backup.done"].info == nil || suffered == removed && s.harmOf(n) != removed) {
		return
	}
	if s.Small && s.hasForgotten && isTie.MatchString(n.name+string(suffered)) {
		return
	}
	if heir, ok := s.heir(n); ok {
		stack, _ := s.stack(heir)
		if slices.ContainsFunc(stack, func(c claim) bool { return c.name == n.name || c.Content.File == n.name }) {
			s.t.Errorf("healing: a patch still needs %s, although the master has %s", n.path(), heir.Content.File)
		}
	}
	if slices.ContainsFunc(s.harmed(n.where), func(o need) bool {
		return o != n && o.describesOthers() && len(s.sources(o, s.stores()...)) == 0
	}) {
		return // nothing tells its hash any more
	}
	hasVanishedWith := func(c claim) bool {
		_, isNeeded := c.needs[n.name]
		full, hasFull := s.claims[n.where+c.Content.Full.path()]
		others := slices.DeleteFunc(s.stores(), func(where string) bool { return where == n.where })
		return (isNeeded || c.name == n.name) && hasFull && s.isGone(full) &&
			slices.Equal(s.holders(full, others), []string{bucket})
	}
	if slices.ContainsFunc(s.increments(n.where), hasVanishedWith) {
		return // the entries and lists of a vanished chain return with its data, which takes recovery.key
	}
	for _, source := range s.sources(n, append(s.stores(), s.master+live)...) {
		if !source.isSealed() || source == n {
			s.t.Errorf("healing: %s is still %s, although %s has it", n.path(), s.harmOf(n), source.where)
			return
		}
	}
}

// requireWhole is for a site on which check is OK.
func (s *site) requireWhole() {
	for _, n := range s.harmed(s.copies()...) {
		s.fail("truth: check is OK in the end, but %s is %s", n.path(), s.harmOf(n))
	}
	for _, where := range s.stores() {
		if all := s.increments(where); all == nil || all[len(all)-1].Content.EndHash != endHash(s.db.bytes()) {
			s.fail("truth: check is OK, but %s does not have the newest state", where)
		}
		if s.Patches.in(where) {
			s.requirePoints(where)
		}
	}
}

// requireRecovery recovers the newest state on a host that knows no other copy.
func (s *site) requireRecovery(where string) {
	const out = keyHolder + live
	defer s.remove(out)
	s.write(out+"blobs/.layout", "lawn")
	code, printed := s.run(keyHolder, "recover", "-r", s.address(where, "recovery.key"), "-o", s.path(out+"Data.fs"),
		"--blobs", s.path(out+"blobs"))
	if code != 0 {
		s.fail("truth: check is OK, but the recovery from %s fails: %s", where, firstLine(printed))
	}
	for name, content := range s.db.files() {
		if b, _ := os.ReadFile(s.path(out + name)); string(b) != content {
			s.fail("truth: the recovery from %s has a wrong %s", where, name)
		}
	}
	s.checkAllDocumented(keyHolder)
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	line, _, _ = strings.Cut(line, " | ")
	return line
}
