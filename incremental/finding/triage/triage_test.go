package triage_test

import (
	"errors"
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
)

func TestTheManualHasTheLevelOfEachRecordedKind(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/monitoring.md")
	require.NoError(t, err)
	row := regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\| (WARNING|CRITICAL) \\|")
	rows := row.FindAllStringSubmatch(string(manual), -1)
	require.Len(t, rows, 18)
	for _, row := range rows {
		require.Equal(t, row[2], triage.Recorded(row[1]).Level.String(), row[1])
	}
	require.Equal(t, triage.Critical, triage.Recorded("of-a-later-release").Level)
}

func TestAProblemIsLeftOutOnlyForOneWithTheSameCause(t *testing.T) {
	of := func(level triage.Level, about, cause string) triage.Problem {
		return triage.Problem{Level: level, About: about, Cause: cause, Text: "the same words"}
	}
	node, a, b := of(triage.Critical, "", "x"), of(triage.Critical, "/a", "x"), of(triage.Critical, "/b", "x")
	warning, unknown, other := of(triage.Warning, "", "x"), of(triage.Unknown, "", ""), of(triage.Critical, "", "y")
	for name, c := range map[string]struct{ found, want triage.List }{
		"the node explains its copies":   {triage.List{node, a, b}, triage.List{node}},
		"a copy explains a record":       {triage.List{a, node}, triage.List{a}},
		"two copies are two problems":    {triage.List{a, b, a}, triage.List{a, b}},
		"a warning hides nothing graver": {triage.List{warning, node}, triage.List{node}},
		"words do not count": {triage.List{unknown, unknown, node, other},
			triage.List{node, other, unknown, unknown}},
		"unknown is graver than warnings": {triage.List{warning, unknown}, triage.List{unknown, warning}},
	} {
		require.Equal(t, c.want, c.found.Distinct(), name)
	}
}

func TestAProblemIsOneLineAndItsCommandNamesItsCopy(t *testing.T) {
	err := errors.Join(errors.New("a"), errors.New("b"))
	p := new(triage.List).Add(triage.BadHistory, "/my backups", "log: %s", err)
	require.Equal(t, "log: a; b", p.Text)
	require.Equal(t, "for details: zodbrepl verify -r '/my backups'", p.Next.String())
}
