package sitetest

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

const (
	stampPattern = `\d{4}(?:-\d\d){5}`
	entryPattern = `\d{5}-\d{10}`
)

// notation has the regular expression for each bracket and placeholder in the file names of docs/format.md.
var notation = map[string]string{
	"[": `(?:`,
	"]": `)?`,

	// The text of this group must be a documented name itself. The group would swallow an optional part after it.
	"<name>": `(.+)`,

	"<8 hex>":      `[0-9a-f]{8}`,
	"<16 hex>":     `[0-9a-f]{16}`,
	"<32 hex>":     `[0-9a-f]{32}`,
	"<64 hex>":     `[0-9a-f]{64}`,
	"<audit>":      `audit-[0-9a-f]{8}-[0-9a-f]{16}`,
	"<dd>":         `[0-9a-f]{2}`,
	"<depth>":      `\d`,
	"<epoch>":      `\d{5}`,
	"<file>":       stampPattern + `\.fs(?:z|zst)?`,
	"<findings>":   `(?:findings|Data\.fs\.zodbrepl-findings)`,
	"<first>":      entryPattern,
	"<flat name>":  `[^/]+`,
	"<hash>":       `[0-9a-f]+`,
	"<host>":       `[^/]+`,
	"<id>":         `[0-9a-f]{64}`,
	"<kind>":       `[a-z-]+`,
	"<last>":       entryPattern,
	"<n>":          `\d+`,
	"<node id>":    `[0-9a-f-]{36}`,
	"<number>":     `\d{10}`,
	"<offset>":     `\d{12}`,
	"<oid>":        `[0-9a-f]{16}`,
	"<operation>":  `(?:backup|ship|verify|prune)`,
	"<random>":     `[0-9A-Za-z]+`,
	"<repository>": `[^/]+`,
	"<stamp>":      stampPattern,
	"<yyyymmdd>":   `\d{8}`,
	"<tid>":        `[0-9a-f]{16}`,

	// Directories match literally: see nameOnPage.
	"<blob directory>":  `<blob directory>`,
	"<scratch>":         `<scratch>`,
	"<state directory>": `<state directory>`,
}

var (
	firstCell  = regexp.MustCompile("(?m)^\\| (`[^|]+)\\|")
	quotedName = regexp.MustCompile("`([^`]+)`")
	nameToken  = regexp.MustCompile(`<[^>]*>|.`)
	storedPath = regexp.MustCompile(`^(?:` + directory + `|` + bucket + `|\w+` + repository + `)(.+)`)

	// databaseFile matches ZODB's own files, which need no row.
	databaseFile = regexp.MustCompile(
		`^(?:Data\.fs|Data\.fs\.old|<blob directory>/(?:\.layout|(?:0x[0-9a-f]+/)+0x[0-9a-f]+\.blob))$`)
)

// namePatterns match the file names that docs/format.md documents.
type namePatterns []*regexp.Regexp

// readNamePatterns reads the first column of the page's two tables of files.
func readNamePatterns(page string) (namePatterns, error) {
	patterns := namePatterns{databaseFile}
	for _, heading := range []string{"The repository", "State files"} {
		_, section, _ := strings.Cut(page, "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		cells := firstCell.FindAllString(section, -1)
		if len(cells) == 0 {
			return nil, fmt.Errorf("docs/format.md has no table under %q", heading)
		}

		for _, quoted := range quotedName.FindAllStringSubmatch(strings.Join(cells, ""), -1) {
			pattern, err := compileName(quoted[1])
			if err != nil {
				return nil, fmt.Errorf("docs/format.md: %s: %w", quoted[0], err)
			}
			patterns = append(patterns, pattern)
		}
	}
	return patterns, nil
}

// compileName translates a name of the page. It refuses wildcards, which would hide new kinds of files.
func compileName(name string) (*regexp.Regexp, error) {
	var expression strings.Builder
	for _, token := range nameToken.FindAllString(name, -1) {
		switch {
		case notation[token] != "":
			expression.WriteString(notation[token])
		case token == "*" || strings.HasPrefix(token, "<"):
			return nil, fmt.Errorf("%s is not in the notation of package sitetest", token)
		default:
			expression.WriteString(regexp.QuoteMeta(token))
		}
	}
	if strings.HasSuffix(name, "/") {
		expression.WriteString(".+")
	}
	return regexp.Compile("^" + expression.String() + "$")
}

// matchPath reports whether the file with a path relative to the site is documented.
func (p namePatterns) matchPath(path string) bool {
	name, ok := nameOnPage(path)
	return ok && p.matchName(name)
}

func (p namePatterns) matchName(name string) bool {
	for _, pattern := range p {
		groups := pattern.FindStringSubmatch(name)
		if len(groups) == 1 {
			return true
		}
		if len(groups) == 2 && groups[1] != name && p.matchName(groups[1]) {
			return true
		}
	}
	return false
}

// nameOnPage spells a path of the site as the page does. ok is false for a file in the wrong directory.
func nameOnPage(path string) (name string, ok bool) {
	if stored := storedPath.FindStringSubmatch(path); stored != nil {
		return stored[1], !strings.HasPrefix(stored[1], "Data.fs")
	}

	host, _, _ := strings.Cut(path, "/")
	if rest, found := strings.CutPrefix(path, host+live+"blobs"); found {
		return "<blob directory>" + rest, true
	}
	if rest, found := strings.CutPrefix(path, host+"/scratch"); found {
		return "<scratch>" + rest, true
	}
	name = strings.TrimPrefix(path, host+live)
	return name, strings.HasPrefix(name, "Data.fs")
}

// checkDocumented reports a file without a row. The simulation continues, so that one run shows all such files.
func (s *site) checkDocumented(path string) {
	if !s.documented.matchPath(path) {
		s.t.Errorf(`formats: %s has no row under "State files" in docs/format.md`, path)
	}
}

// checkAllDocumented checks the files of a host that scan does not read.
func (s *site) checkAllDocumented(host string) {
	s.must(fs.WalkDir(os.DirFS(s.root), host, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			s.checkDocumented(path)
		}
		return err
	}))
}
