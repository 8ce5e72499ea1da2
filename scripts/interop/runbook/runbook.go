// Package runbook reads the commands of the manual, so that tests run them word by word.
//
// A line before a code block says where its lines go:
//
//	<!-- run on bms1 -->                          commands of the user zope
//	<!-- run as root on bms1 -->                  commands of root; "every" is every host
//	<!-- append to FILE on bms1 -->               lines of a file of zope
//	<!-- append to FILE as root on bms1 -->       lines of another file
//
// Behind a command, lines that begin with `#>` are what the operator sees of it, with ... for what differs.
package runbook

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Step is one command.
type Step struct {
	Host, User, Command string
	Sees                []string
	Page                string
	Line                int // in the page
}

var marker = regexp.MustCompile(`^\s*<!-- (?:run|append to (\S+))( as root)? on (\w+) -->$`)

// Steps returns the commands below a heading. Exactly one of the pages that match the pattern must have them.
func Steps(t testing.TB, pattern, heading string) []Step {
	t.Helper()
	pages, err := filepath.Glob(pattern)
	require.NoError(t, err)
	var found [][]Step
	for _, page := range pages {
		if steps := stepsOfPage(t, page, heading); len(steps) > 0 {
			found = append(found, steps)
		}
	}
	require.Len(t, found, 1, "one page of %s must have commands to run under %q", pattern, heading)
	return found[0]
}

func stepsOfPage(t testing.TB, page, heading string) (steps []Step) {
	t.Helper()
	b, err := os.ReadFile(page)
	require.NoError(t, err)
	in, file, now, before := false, "", Step{}, ""
	indent := "" // of the block, which is deeper in a numbered step
	for i, line := range strings.Split(string(b), "\n") {
		text := strings.TrimSpace(line)
		if file == "" {
			text = before + text
		}
		before = ""
		switch m := marker.FindStringSubmatch(line); {
		case strings.HasPrefix(line, "#"):
			in, now = strings.TrimLeft(line, "# ") == heading, Step{}
		case !in || text == "":
		case m != nil:
			file, now, indent = m[1], Step{Host: m[3], User: "zope"}, ""
			if m[2] != "" {
				now.User = "root"
			}
		case now.Host == "":
		case !strings.HasPrefix(line, "    "):
			now = Step{}
		case strings.HasPrefix(text, "#>"):
			last := &steps[len(steps)-1]
			last.Sees = append(last.Sees, strings.TrimSpace(strings.TrimPrefix(text, "#>")))
		case file == "" && strings.HasSuffix(text, "\\"):
			before = strings.TrimSuffix(text, "\\")
		default:
			now.Command, now.Page, now.Line = text, page, i+1
			if indent == "" {
				indent = strings.TrimSuffix(line, strings.TrimLeft(line, " "))
			}
			if file != "" {
				now.Command = fmt.Sprintf("cat >>%s <<'END'\n%s\nEND", file, strings.TrimPrefix(line, indent))
			}
			steps = append(steps, now)
		}
	}
	return steps
}

// Follow verifies the result of run, which runs the command. Its exit code must be 0, unless the page has another. A
// command that only looks is repeated until it shows what it should.
func (s Step) Follow(t testing.TB, patience time.Duration, run func() (code int, output string)) {
	t.Helper()
	want, sees := 0, s.Sees
	if len(sees) > 0 && strings.HasPrefix(sees[0], "exit code ") {
		_, err := fmt.Sscanf(sees[0], "exit code %d", &want)
		require.NoError(t, err)
		sees = sees[1:]
	}
	looks := strings.HasPrefix(s.Command, "zodbrepl status") || strings.HasPrefix(s.Command, "curl")
	for deadline := time.Now().Add(patience); ; time.Sleep(patience / 300) {
		code, output := run()
		missing := slices.DeleteFunc(slices.Clone(sees), func(line string) bool { return Seen(output, line) })
		if code == want && len(missing) == 0 {
			return
		}
		require.True(t, looks && time.Now().Before(deadline),
			"%s:%d, %s on %s: %s\nexit code %d, not %d; not seen: %q\n%s",
			s.Page, s.Line, s.User, s.Host, s.Command, code, want, missing, output)
	}
}

// Seen reports whether a line of the output is what the operator should see.
func Seen(output, want string) bool {
	re := strings.ReplaceAll(regexp.QuoteMeta(strings.Join(strings.Fields(want), " ")), `\.\.\.`, ".*")
	for line := range strings.Lines(output) {
		if ok, _ := regexp.MatchString("^"+re+"$", strings.Join(strings.Fields(line), " ")); ok {
			return true
		}
	}
	return false
}
