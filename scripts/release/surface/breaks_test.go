package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const breaksFile = "scripts/release/breaks.txt"

// intendedBreaks returns the expanded lines of breaksFile, by the title of their group.
func intendedBreaks(t *testing.T) map[string][]string {
	groups := map[string][]string{}
	title := ""
	for line := range strings.Lines(readFile(t, root, breaksFile)) {
		switch line = strings.TrimSpace(line); {
		case line == "" || strings.HasPrefix(line, "#"):
		case strings.HasPrefix(line, "["):
			title = strings.Trim(line, "[]")
		default:
			groups[title] = append(groups[title], expand(line)...)
		}
	}
	return groups
}

// expand returns a line for each alternative in braces, which are not nested.
func expand(line string) (lines []string) {
	before, rest, _ := strings.Cut(line, "{")
	alternatives, after, hasBraces := strings.Cut(rest, "}")
	if !hasBraces {
		return []string{line}
	}
	for alternative := range strings.SplitSeq(alternatives, ",") {
		lines = append(lines, expand(before+alternative+after)...)
	}
	return lines
}

// announcedBreaks returns the text below each heading "####" of the changes since the last release.
func announcedBreaks(t *testing.T) map[string]string {
	heading := "\n## " + readFile(t, lastRelease(t), "version")
	changes, _, hasRelease := strings.Cut(readFile(t, root, "CHANGELOG.md"), heading)
	require.True(t, hasRelease, "CHANGELOG.md has no heading %q", heading)

	texts := map[string]string{}
	for _, section := range strings.Split(changes, "\n#### ")[1:] {
		title, text, _ := strings.Cut(section, "\n")
		texts[title], _, _ = strings.Cut(text, "\n#")
	}
	return texts
}

func TestEveryBreakHasAStepInTheChangeLog(t *testing.T) {
	announced := announcedBreaks(t)
	for title := range intendedBreaks(t) {
		_, isAnnounced := announced[title]
		assert.True(t, isAnnounced, `CHANGELOG.md has no heading "#### %s" since the last release`, title)
	}
	for title, text := range announced {
		assert.Regexp(t, `\*\*Step:\*\* \S`, text, "the break %q in CHANGELOG.md", title)
	}
}

func TestBracesStandForEachAlternative(t *testing.T) {
	require.Equal(t, []string{"unit a"}, expand("unit a"))
	require.Equal(t, []string{"json a $.x", "json a $.y", "json b $.x", "json b $.y"}, expand("json {a,b} $.{x,y}"))
}
