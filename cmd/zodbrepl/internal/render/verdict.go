package render

import (
	"fmt"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
)

// levelColours are those of the levels of check.
var levelColours = map[triage.Level]ui.Colour{triage.OK: ui.Green, triage.Warning: ui.Yellow,
	triage.Critical: ui.Red, triage.Unknown: ui.Purple}

// OverviewRows have one line for each database of several sites. isJudged: enough was read to show their levels.
func OverviewRows(all []nodecheck.Result, isJudged bool) (rows []ui.Row) {
	width := 0
	for _, r := range all {
		width = max(width, len(r.Label))
	}
	for _, r := range all {
		row := ui.Row{Label: fmt.Sprintf("%-*s", width, r.Label), Colour: levelColours[r.Level]}
		switch {
		case r.Status == nil:
			row.Text = fmt.Sprintf("%-8s  %s", r.Level, r.Summary)
		case isJudged:
			row.Text = fmt.Sprintf("%-8s  %s", r.Level, nodeRoleText(*r.Status))
		default:
			row = ui.Row{Label: row.Label, Text: nodeRoleText(*r.Status)}
		}
		rows = append(rows, row)
	}
	return append(rows, ui.Row{})
}

// FindingRows are what check finds, the gravest first, each with its remedy.
func FindingRows(all []nodecheck.Result) (rows []ui.Row) {
	for _, level := range []triage.Level{triage.Critical, triage.Unknown, triage.Warning} {
		for _, r := range all {
			for _, f := range r.Findings {
				if f.Level != level {
					continue
				}
				text := f.Text
				if len(all) > 1 {
					text = r.Label + ": " + text
				}
				rows = append(rows, ui.Row{Label: level.String(), Text: text, Colour: levelColours[level]})
				rows = append(rows, nextRows(f.Next.String())...)
			}
		}
	}
	caveats := caveatRows(all)
	switch {
	case rows != nil:
	case caveats == nil:
		rows = []ui.Row{{Label: triage.OK.String(), Text: "there is nothing to do", Colour: levelColours[triage.OK]}}
	default:
		caveats[0] = ui.Row{Label: triage.OK.String(), Text: "no problem was found, but " + caveats[0].Text,
			Colour: levelColours[triage.Warning]}
	}
	return slices.Concat(rows, caveats, []ui.Row{{}})
}

// caveatRows returns a note for each database whose problems may go unnoticed, with the step that ends this. If all
// databases have the same note, it is shown once, without their names.
func caveatRows(all []nodecheck.Result) (rows []ui.Row) {
	all = slices.DeleteFunc(slices.Clone(all), func(r nodecheck.Result) bool { return r.Err != nil })
	isShared := !slices.ContainsFunc(all, func(r nodecheck.Result) bool { return r.Caveat.Text != all[0].Caveat.Text })
	add := func(label, text string) {
		if row := (ui.Row{Label: label, Text: text}); !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	for _, r := range all {
		switch {
		case r.Caveat.Text == "":
		case isShared:
			add("note", r.Caveat.Text)
		default:
			add("note", "for "+r.Label+", "+r.Caveat.Text)
		}
		for _, line := range ui.NextLines(r.Caveat.Next.String()) {
			add("to end it", line)
		}
	}
	return rows
}
