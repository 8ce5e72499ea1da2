package render

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

func TestASupersededHostIsCalledTheFormerMaster(t *testing.T) {
	var s monitor.Status
	s.Data, s.Role, s.Condition.Name = "Data.fs", "promoted", node.ConditionSuperseded
	s.Others = []monitor.OtherMaster{{Host: "bms2", Epoch: 3, Relation: node.ConditionSuperseded}}
	texts := map[string]string{}
	for _, row := range NodeRows(s, true, time.Time{}) {
		texts[row.Label] = row.Text
	}
	require.Equal(t, "former master", texts["role"])
	require.Equal(t, "the new master is host bms2, epoch 3", texts["other"])
}

func TestTheGravestFindingOfAllDatabasesComesFirst(t *testing.T) {
	all := []nodecheck.Result{{Label: "a"}, {Label: "b"}}
	all[0].Findings = []monitor.Finding{{Level: triage.Warning, Text: "old"}, {Level: triage.Unknown, Text: "slow"}}
	all[1].Findings = []monitor.Finding{{Level: triage.Critical, Text: "damaged", Next: fault.Text("repair")}}
	require.Equal(t, "CRITICAL   b: damaged\nnext       repair\nUNKNOWN    a: slow\nWARNING    a: old\n\n",
		ui.Screen{}.Text(FindingRows(all)))
}
