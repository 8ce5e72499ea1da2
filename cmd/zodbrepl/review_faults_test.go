package main

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/ui"
)

// reviewing runs the tests, and fails if one of them has provoked a next step with a fault.
type reviewing struct{ *testing.M }

func (m reviewing) Run() int {
	f, err := os.CreateTemp("", "review")
	if err != nil {
		panic(err)
	}
	defer os.Remove(f.Name())
	reviewFile = f.Name()
	os.Setenv(reviewVariable, reviewFile)
	code := m.M.Run()
	if faults, err := io.ReadAll(f); err != nil || len(faults) > 0 {
		fmt.Printf("--- FAIL: next steps that do not work as printed (%v)\n%s", err, faults)
		return 1
	}
	return code
}

func TestTheReviewFindsEachKindOfFault(t *testing.T) {
	t.Chdir(t.TempDir())
	said(t, 0, "keygen -o keys")
	run := strings.Fields("zodbrepl backup -f /Data.fs -r /own --target s3://b/p?region=x --key keys/writer.key")
	for step, want := range map[string]string{
		"run zodbrepl backup --full -f /Data.fs -r /own, then wait": "",
		"zodbrepl verify reads everything":                          "",
		`one\x0aanother`:                                            "an escaped line break",
		"zodbrepl list -r /own --unknown":                           "unknown option",
		"zodbrepl repair -r /own":                                   "no other copy",
		"zodbrepl rejoin":                                           "--data is required",
		"zodbrepl ship --anew -r /own":                              "it has no target",
		"zodbrepl ship -r sftp://h/x --target /own":                 "not a plain directory",
		"zodbrepl recover -r /own -o FILE":                          "nothing says what to give",
		"zodbrepl list -r REPOSITORY\n    for REPOSITORY, give one": "the run knows",
		"zodbrepl list -r s3://b/p?region=x":                        "has lost its key",
		"zodbrepl drill -r s3://b/p?region=x --key keys/writer.key": "cannot decrypt",
		"on the standby: zodbrepl status --config /z":               "another host gets",
	} {
		for _, printed := range []string{"  next: " + step, fmt.Sprintf("level=WARN next=%q", step)} {
			faults := strings.Join(review(run, printed), "\n")
			require.Contains(t, faults, want, printed)
			require.Equal(t, want == "", faults == "", faults)
		}
	}
	require.NotEmpty(t, review(strings.Fields("zodbrepl recover --if-missing -r /own -o /x"), "next: give --at 03f6"))
}

func TestTheReviewSeesTerminalsAndTheJournal(t *testing.T) {
	var printed excerpt
	var journal strings.Builder
	tty, _, end := openTerminal(t)
	defer end()
	require.True(t, ui.IsTerminal(printed.tee(tty)))
	fmt.Fprint(journald.At(printed.tee(journald.Stream{W: &journal}), slog.LevelError), "  next: a\n    b\n")
	require.Equal(t, "<3>  next: a\n<3>    b\n", journal.String())
	require.Equal(t, []string{"    b", "a"}, stepsIn(printed.String()))
}
