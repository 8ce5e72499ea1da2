package sitetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"zodbrepl/internal/testing/s3test"
)

// The operator gives up after so many steps, or so many tries of the same one.
const maxSteps, maxRepeats = 12, 3

// followSteps types the first step that check suggests, until it is OK on both hosts. If a command fails, the operator
// goes on with the step that it suggests. For injuries that have healed by themselves, the operator waits instead.
func (s *site) followSteps(injuries ...injury) {
	seen := map[string]int{}
	for steps := 0; ; steps++ {
		host, problem := s.check()
		if host != "" && steps == 0 && s.areHealed(injuries) {
			s.awaitAllClear(injuries)
			host, problem = s.check()
		}
		if host == "" {
			if steps > 0 { // the master learns what the standby has reported since the last backup
				s.pass(time.Minute)
			}
			return
		}
		if !s.isDisturbed && (!sealedGap.MatchString(firstLine(problem)) || !pauseRetainsFromBucket(s)) {
			s.fail("silence: without harm, check on %s reports %s", host, firstLine(problem))
		}
		step := firstStep.FindString(problem)
		// A prune keeps the chains that may help a damaged standby, so the operator turns to it if a step is in vain.
		hasTurned := false
		if seen[step] == maxRepeats-1 && host == s.master {
			if ofStandby := s.checkStandby(); ofStandby != "" {
				host, problem, step = s.standby, ofStandby, firstStep.FindString(ofStandby)
				hasTurned = true
			}
		}
		if seen[step]++; seen[step] > maxRepeats || steps == maxSteps {
			s.fail("steps: they do not end %s", firstLine(problem))
		}
		if seen[step] > 1 && strings.Contains(step, "the next prune then removes them") {
			s.pass(day)
			continue
		}
		for printed, depth := problem, 0; printed != "" && depth < 3; depth++ {
			printed = s.typeStep(host, printed)
		}
		s.pass(time.Minute)
		if hasTurned { // the end of the standby's report may take that long to reach the bucket
			s.pass(time.Hour)
			clear(seen)
		}
	}
}

// check returns a host on which check is not OK, or "". The master refers to the standby for that host's problems.
func (s *site) check() (host, printed string) {
	code, ofMaster := s.run(s.master, "check")
	if code == 0 || strings.Contains(firstStep.FindString(ofMaster), "on the standby") {
		if printed := s.checkStandby(); printed != "" {
			return s.standby, printed
		}
	}
	if code != 0 {
		return s.master, ofMaster
	}
	return "", ""
}

// checkStandby returns the output of check on the standby, or "" if that is OK or the host is down.
func (s *site) checkStandby() string {
	if !s.isUp(s.standby) {
		return ""
	}
	if code, printed := s.run(s.standby, "check"); code != 0 {
		return printed
	}
	return ""
}

var (
	// firstStep matches the alternatives of the first next step, from check or from an error.
	firstStep = regexp.MustCompile(`(?m)^ *next: .*(\n +.*)*`)
	// A command has options, paths, URLs, placeholders and numbers. Any other word is prose.
	command = regexp.MustCompile(`\b(zodbrepl [a-z-]+|mv)( ('[^']*'|main\b|(s3:|[-/A-Z\d])[^\s,;:)]*))*`)
	// inapplicable matches an alternative that only shows something, or whose condition never holds here.
	inapplicable = regexp.MustCompile(`zodbrepl (inspect|list|log) |only on a new standby|if no copy has|` +
		`is a copy of|no longer (exists|used):`)
	// lapses matches the step of a warning that ends by itself, which may take 30 days.
	lapses = regexp.MustCompile(`this warning ends .*30 days|the next daily audit ends this warning`)
	// sequel matches a line that is no alternative, but follows each of them.
	sequel      = regexp.MustCompile(`^ *(next: +)?(after the repair|then|afterwards)\b`)
	placeholder = regexp.MustCompile(`^[A-Z][A-Z.-]+$`)
	asksForKey  = regexp.MustCompile(`next: (give the path of recovery.key with --key|run prune with recovery.key)`)
	markerLine  = regexp.MustCompile(`store this line as that file: (.*)`)
	undecided   = regexp.MustCompile(`directory\b[^/\n]*/?(log/[\d-]+): it has "` + unconfirmed + `".* either may be`)
	objectName  = regexp.MustCompile(`s3://memory/(bucket/[\w./-]+) `)
)

// typeStep follows the first alternative that applies and says what to do. It returns the output of a command that
// fails.
func (s *site) typeStep(host, printed string) (failure string) {
	defer s.observe()
	if m := undecided.FindStringSubmatch(printed); m != nil {
		s.accept(m[1])
	}
	isDone := false
	for line := range strings.Lines(firstStep.FindString(printed)) {
		if inapplicable.MatchString(line) || isDone && !sequel.MatchString(line) || s.isFutile(line) {
			continue
		}
		if lapses.MatchString(line) {
			s.endWarnings(host)
		}
		commands := command.FindAllString(line, -1)
		isDone = s.useConsole(line, printed) || isDone || commands != nil
		for _, c := range commands {
			if strings.Contains(line, "add your --keep options") {
				c += fmt.Sprintf(" --keep-within %dd", s.keeps(targetIn(c))/day)
			}
			if code, printed := s.typeCommand(s.hostIn(line, host), c); code != 0 {
				return printed
			}
		}
	}
	return ""
}

// endWarnings does what a script for release 1.0 does instead of waiting: it removes the records of the healings.
func (s *site) endWarnings(host string) {
	records, err := filepath.Glob(s.path(host + repository + "hints/*.healed"))
	s.must(err)
	for _, record := range records {
		s.note("a script removes %s", record)
		s.remove(host + repository + "hints/" + filepath.Base(record))
	}
}

// isFutile reports whether an alternative does not apply because the operator gives up an expired base.
func (s *site) isFutile(line string) bool {
	return slices.ContainsFunc(s.expendable, func(n need) bool {
		return strings.Contains(line, "unless there is a later one") ||
			strings.Contains(line, "if you can put the file back") && n.where == targetIn(line)
	})
}

// targetIn returns the target of a command that works on one.
func targetIn(command string) string {
	if strings.Contains(command, "s3://") {
		return bucket
	}
	return directory
}

func (s *site) hostIn(step, otherwise string) string {
	switch {
	case strings.Contains(step, "on the master"):
		return s.master
	case strings.Contains(step, "on the standby"):
		return s.standby
	}
	return otherwise
}

func (s *site) typeCommand(host, line string) (code int, printed string) {
	words := strings.Fields(strings.NewReplacer("'", "", "RECOVERY.KEY", s.path("keys/recovery.key")).Replace(line))
	if words[0] != "zodbrepl" {
		s.shell(words)
		return 0, ""
	}
	if i := slices.IndexFunc(words, placeholder.MatchString); i >= 0 {
		s.fail("steps: the first one needs %s: %s", words[i], line)
	}
	if words[1] == "watch" {
		words = append(words, "--once")
	}
	s.note("the operator types:")
	code, printed = s.run(host, words[1:]...)
	if code != 0 && asksForKey.MatchString(printed) {
		return s.run(host, append(words[1:], "--key", s.path("keys/recovery.key"))...)
	}
	return code, printed
}

// useConsole follows a step that needs the tools of the store, and reports whether it is one.
func (s *site) useConsole(step, problem string) (isDone bool) {
	s.store.With(func(c *s3test.Contents) {
		switch line, name := markerLine.FindStringSubmatch(step), objectName.FindStringSubmatch(problem); {
		case strings.Contains(step, "restore the objects with the tools of the store"):
			for key, o := range c.Objects {
				o.Frozen = false
				c.Objects[key] = o
			}
		case line != nil:
			c.Objects[bucket+"zodbrepl.encrypted"] = s3test.Object{Content: line[1] + "\n", Written: c.Now}
		case name != nil && strings.Contains(step, "then remove it"):
			delete(c.Objects, name[1])
		default:
			return
		}
		s.note("the operator does that in the console of the store")
		isDone = true
	})
	return isDone
}

// shell renames files of the site.
func (s *site) shell(words []string) {
	s.note("the operator types: %s", strings.Join(words, " "))
	var names []string
	for _, word := range words {
		if name, ok := strings.CutPrefix(word, s.root+"/"); ok {
			names = append(names, strings.Replace(name, s.mountPoint, directory, 1))
		}
	}
	if len(names) == 2 {
		s.must(os.Rename(s.path(names[0]), s.path(names[1])))
	}
}
