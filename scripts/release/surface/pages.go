package main

import (
	"regexp"
	"strings"
)

var (
	settingRow = regexp.MustCompile("(?m)^\\| `([a-z0-9-]+)` \\|.*\\| (`--[a-z0-9-]+` of [^|]+) \\|$")
	logSection = regexp.MustCompile(`(?s)\n#+ Log lines\n.*?(\n#|$)`)
	firstCell  = regexp.MustCompile("(?m)^\\| (`.*?`) \\|")
	quoted     = regexp.MustCompile("`([^`]+)`")
)

// pages reads three tables, on whichever page they are. A test compares each of them with the code:
// TestTheReferenceOfTheConfigurationIsThatOfTheOptions, TestLogLinesHaveTheSameKeysEverywhere and
// TestEveryMetricIsKnownEverywhere.
func (e *extractor) pages() error {
	pages, err := e.files("docs/*.md")
	for _, page := range pages {
		for _, m := range settingRow.FindAllStringSubmatch(page, -1) {
			for use := range strings.SplitSeq(m[2], "; ") {
				option, commands, _ := strings.Cut(use, " of ")
				for command := range strings.SplitSeq(commands, ", ") {
					e.add("option "+command+" "+strings.Trim(option, "`"), "setting "+m[1])
				}
			}
		}
		for _, key := range rowNames(logSection.FindString(page)) {
			e.add("log " + key)
		}
		for _, name := range rowNames(page) {
			if strings.HasPrefix(name, "zodbrepl_") {
				e.add("metric " + name)
			}
		}
	}
	return err
}

// rowNames returns the names in the first column of the tables in a text.
func rowNames(text string) (names []string) {
	for _, cell := range firstCell.FindAllStringSubmatch(text, -1) {
		for _, m := range quoted.FindAllStringSubmatch(cell[1], -1) {
			names = append(names, m[1])
		}
	}
	return names
}
