package history

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestTheErrorOfAVerdictCarriesItsCommands(t *testing.T) {
	complete := func(c fault.Command) fault.Command { return c.With("--storage", "main") }
	for rule, want := range map[Rule]string{
		Superseded: "stop the ZEO server on this host, then rejoin, which saves and lists the transactions that " +
			"only this host has: zodbrepl rejoin --storage main",
		Emptied: "check that /mnt/100% full is mounted, and is the right path\n" +
			"if it was emptied, run zodbrepl backup on the master, " +
			"which fills it again",
		RolledBack: "copy them back from a target: zodbrepl ship -r TARGET --all --target '/mnt/100% " +
			"full' --storage main\nfor TARGET, give a target of the database",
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

// emptyField matches what an empty value leaves in a line, and the name of the zero entry.
var emptyField = regexp.MustCompile(`(?m)^ | $|  | [,:;)]|''|\b00000-0000000000\b|\bepoch 0\b`)

func requireNoEmptyField(t require.TestingT, d Verdict) {
	texts := []string{d.Text(), d.Next()}
	if err := d.Error(); err != nil {
		texts = append(texts, err.Error(), fault.Kept(err))
	}
	for _, text := range texts {
		require.NotRegexp(t, emptyField, text, "%s", d.Rule)
	}
}

func TestNoVerdictPrintsAnEmptyField(t *testing.T) {
	for rule := range sentences {
		requireNoEmptyField(t, Verdict{Rule: rule})
	}
}

func TestAnotherWriterIsComparedWithWhatIsKnownOfThisNode(t *testing.T) {
	head := Ref{Name{1, 5}, Hash{1}}
	log := Sight{Place: "/repo", Known: true, Epochs: []Epoch{{Head: head, Kind: Delta, Host: "a", Path: "/d"}}}
	for _, c := range []struct{ host, path, want string }{
		{"b", "/e", "the last backup is of /d on a, and this node is /e on b"},
		{"b", "", "the last backup is of /d on a"},
		{"", "", "the last backup is of /d on a"},
	} {
		d := Judge(Backup, View{Node: Node{Role: Master, Host: c.host, Path: c.path}, Log: log})
		require.Equal(t, OtherWriter, d.Rule)
		require.EqualError(t, d.Err, c.want)
		requireNoEmptyField(t, d)
	}
}

func TestNoAdviceQuarantinesAPlaceThatCannotDoSo(t *testing.T) {
	for rule := range sentences {
		next := Verdict{Rule: rule, Place: "s3://bucket/site"}.NextStepWithoutQuarantine().String()
		require.Equal(t, strings.Count(next, "--anew --target REPOSITORY"), strings.Count(next, "--anew"), next)
		require.NotContains(t, next, "%!")
	}
}
