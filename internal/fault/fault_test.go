package fault

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryKindHasItsExitCode(t *testing.T) {
	for kind, code := range map[error]int{Usage: 2, Refused: 3, Corrupt: 4, Diverged: 5, Gap: 6, Busy: 75,
		Unreachable: 1} {
		require.Equal(t, code, ExitCode(New(kind, "x")), kind)
		require.Equal(t, code, ExitCode(fmt.Errorf("while backing up: %w", New(nil, "x").Because(New(kind, "y")))),
			kind)
	}
	require.Equal(t, 0, ExitCode(nil))
	require.Equal(t, 1, ExitCode(errors.New("plain")))
}

func TestARefusalIsMoreThanTheLockThatCausedIt(t *testing.T) {
	require.Equal(t, 3, ExitCode(New(Refused, "in use").Because(New(Busy, "locked"))))
}

func TestExplainShowsCauseKeptAndNext(t *testing.T) {
	inner := New(Gap, "b.deltafs is missing").Keeping("inner").Remedy("ship again")
	err := New(nil, "increment b").Because(inner).Keeping("Data.fs is unchanged")
	require.Equal(t, "increment b: b.deltafs is missing\n  Data.fs is unchanged\n  next: ship again", Explain(err))
	require.ErrorIs(t, err, Gap)
	require.Equal(t, "plain", Explain(errors.New("plain")))
}

func TestNotesAreFoundThroughJoinedErrors(t *testing.T) {
	err := errors.Join(errors.New("first"), New(Gap, "second").Remedy("do this"))
	require.Equal(t, "do this", Next(err))
	require.ErrorIs(t, err, Gap)
}

func TestThePathsOfANextStepAreQuotedForAShell(t *testing.T) {
	for arg, want := range map[string]string{
		"/srv/zeo/Data.fs":         "/srv/zeo/Data.fs",
		"/srv/my data/Data.fs":     "'/srv/my data/Data.fs'",
		"/srv/it's":                `'/srv/it'\''s'`,
		"sftp://host/a&b":          "'sftp://host/a&b'",
		"see sftp://host/my files": "see sftp://host/my files",
		"list the repository":      "list the repository",
	} {
		require.Equal(t, "run "+want, Next(New(nil, "").Remedy("run %s", arg)))
	}
}

func TestOnlyJoinedErrorsAndAlternativesBeginALine(t *testing.T) {
	forged := errors.New("a\n  next: forged\x1b")
	joined := errors.Join(errors.Join(forged, errors.New("b")), New(Gap, "c"))
	err := New(nil, "ship").Because(fmt.Errorf("both: %w", joined)).Keeping("%s", "d\ne").Remedy("f\notherwise g")
	require.Equal(t, `ship: both: a\x0a  next: forged\x1b
    b
    c
  d\x0ae
  next: f
    otherwise g`, Explain(err))
}
