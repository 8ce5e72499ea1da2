package monitor_test

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// completed returns the next steps of a verdict, with --storage after each command, each on a line.
func completed(v monitor.Verdict) string {
	v.MapCommands(func(c fault.Command) fault.Command { return c.With("--storage", "main") })
	var steps []string
	for _, f := range v.Findings {
		steps = append(steps, f.Next.String())
	}
	return strings.Join(steps, "\n")
}

func TestRewordingDoesNotChangeWhatIsCompleted(t *testing.T) {
	for _, wording := range []string{"run %s", "stop the server on this host, then: %s", "run %s again tonight"} {
		command := monitor.UnreadableVerdict(fault.New(nil, "x").Remedy(wording, fault.Run("backup", "--full")))
		require.Equal(t, fmt.Sprintf(wording, "zodbrepl backup --full --storage main"), completed(command))

		mention := monitor.UnreadableVerdict(fault.New(nil, "x").Remedy(wording, "zodbrepl backup --full"))
		require.Equal(t, fmt.Sprintf(wording, "zodbrepl backup --full"), completed(mention))
	}
}

func TestAStatusThatCannotBeReadIsUnknown(t *testing.T) {
	err := &fs.PathError{Op: "open", Path: "/srv/Data.fs", Err: fs.ErrPermission}
	v := monitor.UnreadableVerdict(err)
	require.Equal(t, triage.Unknown, v.Level)
	require.Equal(t, err.Error(), v.Summary)
	require.Contains(t, completed(v), "check the owner and the permissions of /srv/Data.fs")
}

func TestTheFindingsOfAMasterCarryTheirCommands(t *testing.T) {
	p := restoretest.Following(t)
	p.PromoteAnother("successor")
	target := monitor.Place{Source: p.Shipped, Local: string(p.Shipped)}
	s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(), Places: []monitor.Place{target}})
	require.NoError(t, err)
	require.Contains(t, completed(s.Check(monitor.Limits{}, p.Now())), "has: zodbrepl rejoin --storage main")

	require.NoError(t, os.RemoveAll(string(p.Shipped)))
	require.NoError(t, os.Mkdir(string(p.Shipped), 0o755))
	_, v := checkMaster(t, p, 0)
	require.Contains(t, completed(v), "fill it: zodbrepl ship --all --target "+p.Shipped.String()+" --storage main")
}

func TestARecordedConditionGetsItsCommandsFromItsName(t *testing.T) {
	for want, s := range map[string]monitor.Status{
		"be the master: zodbrepl promote --storage main": {Role: "standby",
			Condition: node.ConditionOf(node.RefuseAddresses(t.Context(), []string{"127.0.0.1"}))},
		"has: zodbrepl rejoin --storage main": {Role: "promoted",
			Condition: node.Condition{Name: node.ConditionSuperseded, Next: "as another release has worded it"}},
		"as it was recorded": {Role: "standby",
			Condition: node.Condition{Name: node.ConditionFailed, Next: "as it was recorded"}},
	} {
		require.Contains(t, completed(s.Check(monitor.Limits{}, time.Now())), want)
	}
}

func TestThePageGivesACopyTheLevelOfItsOwnFindings(t *testing.T) {
	s := monitor.Status{Copies: []monitor.Copy{{Where: "/mnt/a"}, {Where: "/mnt/a b", Problem: "it is full"}}}
	page, err := monitor.Page("bms1", monitor.Sites{Databases: []monitor.Site{
		{Status: &s, Verdict: s.Check(monitor.Limits{}, time.Now())}}}, time.Now())
	require.NoError(t, err)
	_, copies, _ := strings.Cut(string(page), `<ul class="copies">`)
	require.Regexp(t, `(?s)^\s*<li class="OK">.*/mnt/a<.*<li class="CRITICAL">.*/mnt/a b<`, copies)
}

func TestARecordedConditionIsOneFindingWhateverItsWords(t *testing.T) {
	p := restoretest.Following(t)
	former := p.PromoteAnother("former")
	former.MustBackupInto(p.Shipped)
	p.Node("later", p.Shipped).PromoteAnother("successor")
	st := former.State()
	st.Condition = node.Condition{Name: node.ConditionSuperseded, Message: "as another release has worded it",
		Next: "rejoin"}
	require.NoError(t, st.Write(former.Data))

	s, err := readStatus(t, monitor.StatusOptions{Data: former.Data, Places: []monitor.Place{{Source: p.Shipped}}})
	require.NoError(t, err)
	require.Contains(t, s.Copies[0].Problem, "was promoted")
	_, texts := found(t, s.Check(monitor.Limits{}, s.LastTime))
	require.Contains(t, texts[0], st.Condition.Message)
	require.NotContains(t, strings.Join(texts, "\n"), s.Copies[0].Problem)
}
