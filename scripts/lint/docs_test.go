package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	readme      = "../../README.md"
	guide       = "../../docs/guide.md"
	manualIndex = "../../docs/README.md"
)

var (
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	markdownCode    = regexp.MustCompile("(?m)^ {4,}.*$|`[^`]*`")
	markdownLink    = regexp.MustCompile(`\]\(([^)]+)\)`)
	notInAnchor     = regexp.MustCompile(`[^\pL\pN_ -]`)
)

func manualPages(t *testing.T) []string {
	pages, err := filepath.Glob("../../docs/*.md")
	require.NoError(t, err)
	require.Contains(t, pages, manualIndex)
	return pages
}

func readPage(t *testing.T, page string) string {
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	return string(text)
}

// anchorsOf returns the anchors that GitHub gives to the headings of a page.
func anchorsOf(text string) (anchors []string) {
	for _, m := range markdownHeading.FindAllStringSubmatch(text, -1) {
		words := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}

type pageLink struct{ file, anchor string }

// linksOf returns the relative links of a page, with the paths resolved.
func linksOf(page, text string) (links []pageLink) {
	for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(text, ""), -1) {
		switch file, anchor, _ := strings.Cut(m[1], "#"); {
		case file == "":
			links = append(links, pageLink{page, anchor})
		case !strings.Contains(file, ":"):
			links = append(links, pageLink{filepath.Join(filepath.Dir(page), file), anchor})
		}
	}
	return links
}

func TestEveryLinkOfTheManualResolves(t *testing.T) {
	for _, page := range append(manualPages(t), readme) {
		for _, link := range linksOf(page, readPage(t, page)) {
			_, err := os.Stat(link.file)
			require.NoError(t, err, "a link in %s", page)
			if link.anchor != "" {
				require.Contains(t, anchorsOf(readPage(t, link.file)), link.anchor, "%s links to %s", page, link.file)
			}
		}
	}
}

func TestEveryPageIsInTheIndex(t *testing.T) {
	listed := []string{manualIndex}
	for _, link := range linksOf(manualIndex, readPage(t, manualIndex)) {
		listed = append(listed, link.file)
	}
	require.Subset(t, listed, manualPages(t))
}

// The tests that run the runbooks find a section by its heading alone.
func TestHeadingsAreUniqueAcrossPages(t *testing.T) {
	pageOf := map[string]string{}
	for _, page := range manualPages(t) {
		for _, anchor := range anchorsOf(readPage(t, page)) {
			if other, ok := pageOf[anchor]; ok {
				t.Errorf("%s and %s both have the heading #%s", other, page, anchor)
			}
			pageOf[anchor] = page
		}
	}
}

func TestLinksAndAnchorsAreFoundOutsideCodeOnly(t *testing.T) {
	text := "# ZEO and `--exec`: why?\n\n[`a`](a.md#b), [here](#c), [up](../d.md), [web](https://example.com),\n" +
		"`x[0](1)`\n\n    # f[0](2)\n"
	require.Equal(t, []string{"zeo-and---exec-why"}, anchorsOf(text))
	require.Equal(t, []pageLink{{"docs/a.md", "b"}, {"docs/p.md", "c"}, {"d.md", ""}}, linksOf("docs/p.md", text))
}
