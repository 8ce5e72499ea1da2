package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

func TestANextStepHasALineForEachAlternative(t *testing.T) {
	for _, c := range []struct {
		name, next string
		want       []string
	}{
		{"no step", "", nil},
		{"one action", "start watch", []string{"start watch"}},
		{"apostrophes quote nothing", "check the master's disk\ncheck the standbys' disks",
			[]string{"check the master's disk", "check the standbys' disks"}},
		{"a line break in a path begins no line", fault.Stepf("mount %s\nor wait", "/it's\nremove it").String(),
			[]string{`mount '/it'\''s'$'\n''remove it'`, "or wait"}},
		{"nor one in an argument", fault.Run("list", "-r", "a\nb").String(), []string{`zodbrepl list -r 'a'$'\n''b'`}},
		{"a terminal gets no commands", "a\rb\x1b", []string{`a\x0db\x1b`}},
	} {
		t.Run(c.name, func(t *testing.T) { require.Equal(t, c.want, ui.NextLines(c.next)) })
	}
}

func TestEveryPrinterLabelsEachAlternative(t *testing.T) {
	next := fault.Stepf("first %s\nsecond", "/a\nOK").String()
	found := []render.Checked{{Verdict: monitor.Verdict{Level: monitor.Critical, Summary: "bad\nOK",
		Findings: []monitor.Finding{{Level: monitor.Critical, Text: "bad\nOK", Next: next}}}}}
	var check, promoted, rejoined strings.Builder
	printChecked(&check, monitor.Critical, found)
	require.True(t, strings.HasPrefix(check.String(), "ZODBREPL CRITICAL - bad\\x0aOK\nCRITICAL - bad\\x0aOK\n"))
	var promotion standby.PromoteResult
	promotion.Blobs, promotion.BlobCheck = &node.Blobs{}, &standby.BlobCheck{Next: next}
	render.PrintBlobs(&promoted, promotion)
	printRejoin(&rejoined, rejoin.Result{Way: rejoin.Nothing, Next: next})
	for _, c := range []struct{ name, text, label string }{
		{"check", check.String(), "  next: "},
		{"promote", promoted.String(), "  next: "},
		{"rejoin", rejoined.String(), "next: "},
		{"a finding of status", ui.Screen{}.Text(render.FindingRows(found)), "next       "},
		{"a condition of status", ui.Screen{}.Text(render.ConditionRows(node.Condition{Next: next}, false,
			time.Time{})), "next       "},
	} {
		require.Contains(t, c.text, "\n"+c.label+"first '/a'$'\\n''OK'\n"+c.label+"second\n", c.name)
	}
}
