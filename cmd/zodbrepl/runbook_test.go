package main

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// cmdRunbook runs the indented lines below a heading as they stand in the document, except for the names.
func cmdRunbook(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args)%2 == 1, "runbook HEADING [OLD NEW]...")
	pages, err := filepath.Glob(filepath.Join(sources, "docs/*.md"))
	ts.Check(err)
	manual := ""
	for _, page := range pages {
		manual += ts.ReadFile(page)
	}
	_, section, found := strings.Cut(manual, "# "+args[0]+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	commands := ""
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "    ") {
			commands += line
		}
	}
	if !found || commands == "" {
		ts.Fatalf("no page in docs/ has commands below %q", args[0])
	}
	ts.Check(ts.Exec("/bin/sh", "-e", "-x", "-c", strings.NewReplacer(args[1:]...).Replace(commands)))
}

var nextStep = regexp.MustCompile(`(?m)^ *next:? .*?\b(zodbrepl [^;\n]+)`)

// cmdAdvised runs what a person would type who reads the last output.
func cmdAdvised(ts *testscript.TestScript, neg bool, args []string) {
	want(ts, neg, len(args)%2 == 0, "advised [OLD NEW]...")
	step := nextStep.FindStringSubmatch(ts.ReadFile("stdout") + ts.ReadFile("stderr"))
	if step == nil {
		ts.Fatalf("the last output names no command as the next step")
	}
	ts.Check(ts.Exec("/bin/sh", "-e", "-x", "-c", strings.NewReplacer(args...).Replace(step[1])))
}
