package history

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestTheErrorOfAVerdictCarriesItsCommands(t *testing.T) {
	complete := func(c fault.Command) fault.Command { return c.With("--storage", "main") }
	for rule, want := range map[Rule]string{
		Superseded: "stop the server on this host; then: zodbrepl rejoin --storage main, which saves and lists what " +
			"only this host has",
		Emptied: "check that it is mounted; if it is lost, run zodbrepl backup on the master",
		RolledBack: "bring the missing entries back from a target: " +
			"zodbrepl ship -r TARGET --all --to '/mnt/100% full' --storage main",
	} {
		err := Verdict{Rule: rule, Place: "/mnt/100% full"}.Error()
		require.Equal(t, want, fault.NextStep(err).Map(complete).String())
	}
}

func TestEveryNextStepIsFilledIn(t *testing.T) {
	for rule, s := range sentences {
		next := Verdict{Rule: rule, Place: "/mnt/%d", Host: "%s"}.Next()
		require.NotContains(t, next, "%!", rule)
		require.NotContains(t, next, "{", rule)
		require.Equal(t, strings.Count(s.next.format, "%s"), len(s.next.commands), rule)
	}
}
