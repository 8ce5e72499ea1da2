package sitetest

import (
	"os"
	"regexp"
	"strings"
	"time"
)

// maxSteps is the patience of the operator.
const maxSteps = 8

// followSteps types the first step that check suggests, until it is OK on both hosts. If a command fails, the operator
// goes on with the step that it suggests.
func (s *site) followSteps() {
	for steps := 0; ; {
		host, problem := s.check()
		if host == "" {
			return
		}
		if !s.isDisturbed {
			s.fail("silence: without harm, check on %s reports %s", host, firstLine(problem))
		}
		for printed, depth := problem, 0; printed != "" && depth < 3; depth++ {
			if steps++; steps > maxSteps {
				s.fail("steps: they do not end %s", firstLine(problem))
			}
			printed = s.typeStep(host, printed)
		}
		s.pass(time.Minute)
	}
}

// check returns a host on which check is not OK, or "". The master refers to the standby for that host's problems.
func (s *site) check() (host, printed string) {
	code, ofMaster := s.run(s.master, "check")
	if code == 0 || strings.Contains(firstStep.FindString(ofMaster), "on the standby") {
		if code, printed := s.run(s.standby, "check"); code != 0 {
			return s.standby, printed
		}
	}
	if code != 0 {
		return s.master, ofMaster
	}
	return "", ""
}

var (
	// firstStep matches the first alternative, with the lines that continue it.
	firstStep = regexp.MustCompile(`(?m)^ *next: .*(\n *next: +(then|afterwards|and) .*|\n +zodbrepl .*)*`)
	// A command has options, paths, URLs, placeholders and numbers. Any other word is prose.
	command = regexp.MustCompile(`\b(zodbrepl [a-z-]+|rm|mv)( ('[^']*'|main\b|(s3:|[-/A-Z\d])[^\s,;:)]*))*`)
)

// typeStep runs the commands of the first step in an output. It returns the output of one that fails.
func (s *site) typeStep(host, printed string) (failure string) {
	step := firstStep.FindString(printed)
	switch {
	case strings.Contains(step, "on the master"):
		host = s.master
	case strings.Contains(step, "on the standby"):
		host = s.standby
	}
	fill := strings.NewReplacer("'", "", "RECOVERY.KEY", s.path("keys/recovery.key"))
	for _, line := range command.FindAllString(step, -1) {
		words := strings.Fields(fill.Replace(line))
		if words[0] != "zodbrepl" {
			s.shell(words)
			continue
		}
		if words[1] == "watch" {
			words = append(words, "--once")
		}
		s.note("the operator types:")
		code, printed := s.run(host, words[1:]...)
		if s.observe(); code != 0 {
			return printed
		}
	}
	return ""
}

// shell removes or renames files of the site.
func (s *site) shell(words []string) {
	s.note("the operator types: %s", strings.Join(words, " "))
	var names []string
	for _, word := range words {
		if name, ok := strings.CutPrefix(word, s.root+"/"); ok {
			names = append(names, name)
		}
	}
	if words[0] == "rm" {
		for _, name := range names {
			s.remove(name)
		}
	} else if len(names) == 2 {
		s.must(os.Rename(s.path(names[0]), s.path(names[1])))
	}
	s.observe()
}
