package lint

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAUsualSiteHasLittleToRead(t *testing.T) {
	assert.LessOrEqual(t, len(strings.Fields(readPage(t, guide))), 1800, "the words of the guide")
	assert.LessOrEqual(t, strings.Count(readPage(t, readme), "\n"), 160, "the lines of the README")
	assert.Equal(t, []string{"the-guide", "tasks", "reference"}, anchorsOf(readPage(t, manualIndex))[1:])
}

// A product that does more by itself needs fewer instructions. The ceiling is the length of the manual of 1.1.
func TestTheManualForOperatorsDoesNotOutgrowThatOfRelease11(t *testing.T) {
	forDevelopers := regexp.MustCompile(`/(architecture|design|development|format.*)\.md$`)
	words := 0
	for _, page := range append(manualPages(t), readme) {
		if !forDevelopers.MatchString(page) {
			words += len(strings.Fields(readPage(t, page)))
		}
	}
	assert.Less(t, words, 59_800)
}

// make hosts runs each command of the guide, as root. None of them edits a file or manages a unit of zodbrepl.
func TestTheGuideNeedsFewCommandsAndOneUser(t *testing.T) {
	_, sections, _ := strings.Cut(readPage(t, guide), "\n## Back up one host")
	var (
		marker    = regexp.MustCompile(`^<!-- run as root on \w+ -->$`)
		permitted = regexp.MustCompile(`^(zodbrepl |apt install |export AWS_|systemctl [a-z -]+ zeo$)`)
	)

	commands, isRun := 0, false
	for line := range strings.Lines(sections) {
		text := strings.TrimSpace(line)
		switch {
		case text == "" || strings.HasPrefix(text, "#>"):
		case strings.HasPrefix(line, "    "):
			commands++
			assert.True(t, isRun, "no test runs this as root: %s", text)
			assert.Regexp(t, permitted, text)
		default:
			isRun = marker.MatchString(text)
		}
	}
	assert.Positive(t, commands)
	assert.LessOrEqual(t, commands, 30, "the command lines of the guide")
	assert.NotRegexp(t, "(?i)zodbrepl\\.yaml|as `zope`|\\b(su|sudo|ignore)\\b", sections)
}

func TestTheLinksOfThePagesWorkInThePackage(t *testing.T) {
	entry := regexp.MustCompile(`src: "?([^",]+)"?, dst: /usr/share/doc/zodbrepl/([^,]*),`)
	var installed []string // at the same relative path as in the source
	for _, m := range entry.FindAllStringSubmatch(readPage(t, "../dist/nfpm.yaml"), -1) {
		if directory, _ := filepath.Split(m[1]); m[2] == m[1] || m[2] == directory {
			files, err := filepath.Glob("../../" + m[1])
			require.NoError(t, err)
			installed = append(installed, files...)
		}
	}
	require.Contains(t, installed, manualIndex)

	for _, page := range installed {
		if filepath.Ext(page) != ".md" {
			continue
		}
		for _, link := range linksOf(page, readPage(t, page)) {
			assert.True(t, slices.Contains(installed, link.file), "%s links to %s", page, link.file)
		}
	}
}

// releasedReferences are in the messages, stored findings and example files of earlier releases.
const releasedReferences = `docs/README.md docs/containers.md docs/monitoring.md
"Transactions left in the repository" in failover.md, under "Findings",
"Damage after a pack" in the manual, "The newest entry is damaged" in the manual, "A damaged header" in the manual,
"The repository is lost" in the manual, "ZEO has truncated Data.fs" in the manual`

var (
	stringJoint      = regexp.MustCompile(`" *\+\s*"`)
	pageReference    = regexp.MustCompile(`\bdocs/[A-Za-z0-9-]+\.md\b`)
	sectionReference = regexp.MustCompile(
		`"([A-Z][^"\n]*)" in (?:the manual|(?:docs/)?([a-z0-9-]+\.md))|(?:them |, )under "([A-Z][^"\n]*)"`)
)

func TestEveryPageAndSectionThatAFileNamesExists(t *testing.T) {
	var manual strings.Builder
	for _, page := range manualPages(t) {
		manual.WriteString(readPage(t, page))
	}
	list := exec.Command("git", "grep", "-lE", `\.md|the manual`, "--", ":!*.md", ":!*_test.go", ":!fixtures")
	list.Dir = "../.."
	files, err := list.Output()
	require.NoError(t, err)
	texts := map[string]string{"an earlier release": releasedReferences}
	for file := range strings.FieldsSeq(string(files)) {
		joined := stringJoint.ReplaceAllString(readPage(t, "../../"+file), "")
		texts[file] = strings.ReplaceAll(joined, `\"`, `"`)
	}
	require.Regexp(t, sectionReference, texts["restore/standby/segment.go"])

	for file, text := range texts {
		for _, page := range pageReference.FindAllString(text, -1) {
			assert.FileExists(t, "../../"+page, "named by %s", file)
		}
		for _, m := range sectionReference.FindAllStringSubmatch(text, -1) {
			section := m[1] + m[3]
			where := manual.String()
			if m[2] != "" {
				where = readPage(t, "../../docs/"+m[2])
			}
			assert.True(t, strings.Contains(where, "# "+section+"\n"), "%s names %s", file, m[0])
		}
	}
}
