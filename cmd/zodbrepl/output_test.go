package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/rejoin"
	"zodbrepl/restore/standby"
)

func TestEveryPrinterLabelsEachAlternative(t *testing.T) {
	next := fault.Stepf("first %s\nsecond", "/a\nOK").String()
	found := []nodecheck.Result{{Verdict: monitor.Verdict{Level: triage.Critical, Summary: "bad\nOK",
		Findings: []monitor.Finding{{Level: triage.Critical, Text: "bad\nOK", Next: fault.Text(next)}}}}}
	var check, promoted, rejoined strings.Builder
	printChecked(&check, triage.Critical, found, false)
	require.True(t, strings.HasPrefix(check.String(), "ZODBREPL CRITICAL - bad\\x0aOK\nCRITICAL - bad\\x0aOK\n"))
	var promotion standby.PromoteResult
	promotion.Blobs, promotion.BlobCheck = &node.Blobs{}, &standby.BlobCheck{Next: next}
	render.PrintBlobCheck(&promoted, promotion)
	printRejoin(&rejoined, rejoin.Result{Way: rejoin.Nothing, Next: next}, lostWork{})
	var status monitor.Status
	status.Data = "Data.fs"
	status.Condition.Next = next
	screen := ui.ScreenOf(io.Discard)
	for _, c := range []struct{ name, text, label string }{
		{"check", check.String(), "  next: "},
		{"promote", promoted.String(), "  next: "},
		{"rejoin", rejoined.String(), "next: "},
		{"a finding of status", screen.Text(render.FindingRows(found)), "next       "},
		{"a condition of status", screen.Text(render.NodeRows(status, false, time.Time{})), "next       "},
	} {
		require.Contains(t, c.text, "\n"+c.label+"first '/a'$'\\n''OK'\n"+c.label+"second\n", c.name)
	}
}
