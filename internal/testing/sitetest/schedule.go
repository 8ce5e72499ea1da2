package sitetest

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// job is a line of the cron file.
type job struct {
	args          []string
	every, offset time.Duration // since the zero time, which begins a Monday
}

// cronLine also matches the lines that an operator has to enable.
var cronLine = regexp.MustCompile(
	`(?m)^(?:# )?(\*|\d+) +(\*|\d+) +\* +\* +(\*|\d) +zope +(?:sleep (\d+); )?zodbrepl ([^|\n]+)`)

func (s *site) readSchedule() {
	for _, m := range cronLine.FindAllStringSubmatch(s.Cron, -1) {
		number := func(i int) time.Duration {
			n, _ := strconv.Atoi(m[i]) // * is 0
			return time.Duration(n)
		}
		j := job{args: strings.Fields(m[5]), every: time.Minute}
		j.offset = number(1)*time.Minute + number(2)*time.Hour + number(4)*time.Second
		switch {
		case m[3] != "*":
			j.every, j.offset = 7*day, j.offset+(number(3)+6)%7*day
		case m[2] != "*":
			j.every = day
		case m[1] != "*":
			j.every = time.Hour
		}
		s.jobs = append(s.jobs, j)
	}
	if len(s.jobs) == 0 || len(s.jobs) != strings.Count(s.Cron, " zope ") {
		s.fail("cannot read every line of the cron file")
	}
}

// last returns the last start of the job up to a time.
func (j job) last(t time.Time) time.Time { return t.Add(-j.offset).Truncate(j.every).Add(j.offset) }

// untilNext returns the time until a command of the schedule starts again.
func (s *site) untilNext(command string) time.Duration {
	j := s.jobs[slices.IndexFunc(s.jobs, func(j job) bool { return j.args[0] == command })]
	return time.Until(j.last(time.Now()).Add(j.every))
}

// pass lets time pass. Of the runs of each job in that time, only the last one takes place.
func (s *site) pass(d time.Duration) {
	from, to := time.Now(), time.Now().Add(d)
	byStart := func(a, b job) int { return a.last(to).Compare(b.last(to)) }
	for _, j := range slices.SortedStableFunc(slices.Values(s.jobs), byStart) {
		if !j.last(to).After(from) {
			continue
		}
		time.Sleep(time.Until(j.last(to)))
		s.scheduled(s.master, j.args...)
		switch j.args[0] {
		case "backup":
			s.scheduled(s.standby, "watch", "--once")
		case "verify":
			s.scheduled(s.standby, j.args...)
		}
		s.observe()
	}
	time.Sleep(time.Until(to))
}

// The end of a warning is reported some minutes later, and so perhaps after a stretch that is skipped.
var (
	standbyWarning = regexp.MustCompile(`msg="(a standby lags|(a standby|the former master) does not follow)`)
	allClear       = regexp.MustCompile(`.*msg="a standby follows again".*\n`)
	// A standby says once where it has saved the undone transactions.
	followedRollback = regexp.MustCompile(`.*msg="followed a rollback of the master, and saved .*\n`)
	// Such blobs only take space, and the operator leaves them.
	orphans = regexp.MustCompile(`warning: no blob list refers to .*\n`)
	// That stays true until the chain expires.
	madeOfDamage = regexp.MustCompile(`warning: (\S+) was made of a damaged Data.fs: .*\n`)
)

func (s *site) scheduled(host string, args ...string) {
	if !s.isUp(host) {
		return
	}
	var hook func(point string)
	if args[0] == "drill" && s.fullDisk == diskOf(host+live) {
		hook = s.watchDrill(host)
	}
	code, printed := s.runWith(hook, host, args...)
	s.requireSilence(args[0], code, printed)
	s.noteResult(host, args[0], code)
}

// requireSilence reports a job that fails or prints something on a healthy site.
func (s *site) requireSilence(job string, code int, printed string) {
	if s.awaitsAllClear && allClear.MatchString(printed) {
		printed, s.awaitsAllClear = allClear.ReplaceAllString(printed, ""), false
	}
	if s.awaitsRollback && job == "watch" {
		printed = followedRollback.ReplaceAllString(printed, "")
		s.awaitsRollback = false
	}
	if sealedGap.MatchString(printed) && pauseRetainsFromBucket(s) {
		printed = sealedGap.ReplaceAllString(printed, "")
	}
	if s.hasOrphans {
		printed = orphans.ReplaceAllString(printed, "")
	}
	for _, warning := range madeOfDamage.FindAllStringSubmatch(printed, -1) {
		if slices.Contains(s.damagedFulls, warning[1]) {
			printed = strings.Replace(printed, warning[0], "", 1)
		}
	}
	if !s.isDisturbed && (code != 0 || printed != "") {
		s.t.Error(s.shorten("silence: without harm, " + job + " fails or prints: " + printed))
	}
}
