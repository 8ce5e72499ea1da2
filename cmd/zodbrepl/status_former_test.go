package main

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
)

func TestATerminalCallsASupersededHostTheFormerMaster(t *testing.T) {
	var s monitor.Status
	s.Data, s.Role, s.Condition.Name = "Data.fs", "promoted", node.ConditionSuperseded
	s.Others = []monitor.OtherMaster{{Host: "bms2", Epoch: 3, Relation: node.ConditionSuperseded}}
	text := ui.Screen{File: os.Stdin}.Text(render.NodeRows(s, true, time.Time{}))
	require.Contains(t, text, "role       former master\n")
	require.Contains(t, text, "the new master is host bms2, epoch 3")
}
