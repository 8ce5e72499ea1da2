package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// foreignPhrases lists the phrases that tests may forbid although the product's source does not have them, each with
// its origin.
var foreignPhrases = map[string]string{
	"ERROR":               "a level of log/slog",
	"NaN":                 "package fmt",
	"panic":               "the Go runtime",
	"too many open files": "EMFILE",
	"Traceback":           "Python",
	"otherother":          "data of scripts/interop/export/tree_site.py",
	"ZODBREPL_EXIT_CODE":  "package hook composes it from a prefix and a key",
}

// hole stands for a part of a text that is only known at run time.
const hole = "\x00"

var (
	phrasePattern = regexp.MustCompile(`[A-Za-z][\w-]*([,:;]? [A-Za-z][\w-]*)*`)
	pathElement   = regexp.MustCompile(`/[\w.-]+`)
	formatVerb    = regexp.MustCompile(`%[-+#\d.*\[\]]*[a-zA-Z]|\{\{.*?\}\}`)
	commentLine   = regexp.MustCompile(`(?m)^\s*(#|//).*`)
	scriptNegates = regexp.MustCompile(`^(?:\[\S+\] )*! (?:stdout|stderr|ttyout|grep) ((?:'[^']*'|[^' \n])+)`)
	shippedFile   = regexp.MustCompile(`^(restore/.*\.(html|js|py)|scripts/(cron|keepalived|ocf|systemd)/[^/]+)$`)
)

// An assertion that a message is absent passes for ever once the message is reworded. The rule reads syntax only:
// it does not notice a phrase that survives in an unrelated message.
func TestNoTestForbidsWhatTheProductCannotPrint(t *testing.T) {
	product := productLiterals(t)
	tests := map[string]testTexts{}
	require.NoError(t, fs.WalkDir(os.DirFS("../.."), ".", func(name string, _ fs.DirEntry, err error) error {
		switch {
		case strings.HasSuffix(name, "_test.go"):
			tests[name] = goTestTexts(t, readPage(t, "../../"+name))
		case strings.HasSuffix(name, ".txtar"):
			tests[name] = scriptTexts(t, readPage(t, "../../"+name))
		case shippedFile.MatchString(name):
			code := commentLine.ReplaceAllString(readPage(t, "../../"+name), "")
			product += formatVerb.ReplaceAllString(code, hole)
		}
		return err
	}))

	checked := 0
	unused := maps.Clone(foreignPhrases)
	for name, texts := range tests {
		checked += len(texts.forbidden)
		for _, phrase := range texts.unprintable(product) {
			delete(unused, phrase)
			if foreignPhrases[phrase] == "" {
				t.Errorf("%s forbids %q, which the product cannot print: assert a kind, a level, an exit code, "+
					`a JSON key, or the current wording with \S+ for inserted words`, name, phrase)
			}
		}
	}
	require.Greater(t, checked, 300)
	require.Empty(t, unused, "remove these from foreignPhrases")
}

// productLiterals returns the strings in the product's Go code, one on a line, with a hole for each format verb.
func productLiterals(t *testing.T) string {
	files, err := productFiles()
	require.NoError(t, err)
	var all []string
	for _, file := range files {
		name := strings.TrimPrefix(productPositions.File(file.Pos()).Name(), "../../")
		if !isTestOnly(path.Dir(name)) {
			all = append(all, stringsIn(file, nil)...)
		}
	}
	return formatVerb.ReplaceAllString(strings.Join(all, "\n"), hole)
}

// stringsIn returns the string literals and concatenations below a node, except below the ignored nodes.
func stringsIn(root ast.Node, ignored map[ast.Node]bool) (texts []string) {
	ast.Inspect(root, func(n ast.Node) bool {
		if ignored[n] {
			return false
		}
		if text := textOf(n); text != hole {
			texts = append(texts, text)
		}
		return true
	})
	return texts
}

// textOf returns the value of a string literal or a concatenation. Any other node or operand is a hole.
func textOf(n ast.Node) string {
	if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return textOf(sum.X) + textOf(sum.Y)
	}
	if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		text, _ := strconv.Unquote(literal.Value) // the parser has accepted it
		return text
	}
	return hole
}

// testTexts holds the texts of one test file.
type testTexts struct {
	forbidden []string
	own       string // all other text: the data that the file supplies and the output that it expects
}

// unprintable returns the forbidden phrases that neither the product nor the test file can produce. A phrase is a run
// of words. Numbers and paths end it, because the product inserts them at run time. No word fills a hole, or
// "does not have %s" would pass for any sentence that begins so: write \S+ for an inserted word.
func (texts testTexts) unprintable(product string) (phrases []string) {
	prose := pathElement.ReplaceAllString(strings.Join(texts.forbidden, "\n"), hole)
	for _, phrase := range phrasePattern.FindAllString(prose, -1) {
		if !strings.Contains(texts.own, phrase) && !strings.Contains(product, phrase) {
			phrases = append(phrases, phrase)
		}
	}
	return phrases
}

// goTestTexts reads a test file in Go. It follows the file's constants, but no table fields or parameters.
func goTestTexts(t *testing.T, source string) (texts testTexts) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	values, uses := declarationsOf(file)

	notOwn := map[ast.Node]bool{}
	for n := range ast.Preorder(file) {
		arg, isRegexp := negatedArgument(n)
		if arg == nil {
			continue
		}
		notOwn[arg] = true
		if id, ok := arg.(*ast.Ident); ok && values[id.Name] != nil {
			arg = values[id.Name]
			uses[id.Name]--
			notOwn[arg] = uses[id.Name] == 0 // any other use supplies or expects the text
		}
		if call, ok := arg.(*ast.CallExpr); ok && lastName(call.Fun) == "MustCompile" {
			arg = call.Args[0]
		}
		if isRegexp {
			texts.forbidden = append(texts.forbidden, alternatives(t, textOf(arg))...)
		} else {
			texts.forbidden = append(texts.forbidden, textOf(arg))
		}
	}
	texts.own = strings.Join(stringsIn(file, notOwn), "\n")
	return texts
}

// declarationsOf returns the values in a file's const and var declarations, and how often each name is used.
func declarationsOf(file *ast.File) (values map[string]ast.Expr, uses map[string]int) {
	values = map[string]ast.Expr{}
	uses = map[string]int{}
	for n := range ast.Preorder(file) {
		switch n := n.(type) {
		case *ast.Ident:
			uses[n.Name]++
		case *ast.ValueSpec:
			for i, value := range n.Values {
				values[n.Names[i].Name] = value
				uses[n.Names[i].Name]-- // the declaration is no use
			}
		}
	}
	return values, uses
}

// negatedArgument returns the text that an assertion forbids or allows to be absent, or nil for any other node.
func negatedArgument(n ast.Node) (arg ast.Expr, isRegexp bool) {
	call, ok := n.(*ast.CallExpr)
	if !ok || len(call.Args) < 2 {
		return nil, false
	}
	switch strings.TrimSuffix(lastName(call.Fun), "f") {
	case "NotContains":
		return call.Args[2], false
	case "NotRegexp":
		return call.Args[1], true
	case "False", "Zero", "Less", "LessOrEqual":
		search, ok := call.Args[1].(*ast.CallExpr)
		if ok && len(search.Args) > 0 && slices.Contains([]string{"Contains", "Count"}, lastName(search.Fun)) {
			return search.Args[len(search.Args)-1], false
		}
	}
	return nil, false
}

// scriptTexts reads a testscript file.
func scriptTexts(t *testing.T, source string) (texts testTexts) {
	for line := range strings.Lines(source) {
		if m := scriptNegates.FindStringSubmatch(line); m != nil {
			// A quote ends a phrase, so the pattern need not be unquoted.
			texts.forbidden = append(texts.forbidden, alternatives(t, m[1])...)
		} else if !strings.HasPrefix(line, "#") {
			texts.own += line
		}
	}
	return texts
}

// alternatives returns one text for each choice among the alternatives of a regular expression.
func alternatives(t *testing.T, pattern string) []string {
	re, err := syntax.Parse(pattern, syntax.Perl)
	require.NoError(t, err)
	return expand(re)
}

// expand lists the texts that a regular expression matches, with holes for character classes and anchors.
func expand(re *syntax.Regexp) (texts []string) {
	switch re.Op {
	case syntax.OpLiteral:
		if re.Flags&syntax.FoldCase != 0 {
			return []string{strings.ToLower(string(re.Rune))}
		}
		return []string{string(re.Rune)}
	case syntax.OpAlternate, syntax.OpCapture, syntax.OpQuest, syntax.OpStar, syntax.OpPlus:
		for _, sub := range re.Sub {
			texts = append(texts, expand(sub)...)
		}
		return texts
	case syntax.OpConcat:
		texts = []string{""}
		for _, sub := range re.Sub {
			var longer []string
			for _, tail := range expand(sub) {
				for _, head := range texts {
					longer = append(longer, head+tail)
				}
			}
			texts = longer
		}
		return texts
	}
	return []string{hole}
}

func TestUnprintablePhrasesAreRecognised(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", `package p
		// it was lost
		var texts = []string{"%s does not have %[2]q", "the last " + name + " has failed", "cannot " + "be read"}`, 0)
	require.NoError(t, err)
	product := formatVerb.ReplaceAllString(strings.Join(stringsIn(file, nil), "\n"), hole)

	for body, want := range map[string][]string{
		`require.NotContains(t, out, "cannot be read", "a remark")`:          nil,
		`require.NotRegexp(t, "the last \\S+ has failed", out)`:              nil,
		`require.NotContains(t, out, dir+"/repo does not have 3")`:           nil,
		`require.NotContains(t, out, "does not have it")`:                    {"does not have it"},
		`require.NotContains(t, out, "failed: cannot be")`:                   {"failed: cannot be"},
		`assert.NotContainsf(t, out, "was "+"lost", "")`:                     {"was lost"},
		`require.NotRegexp(t, "cannot be read|cannot be used", out)`:         {"cannot be used"},
		`require.NotRegexp(t, "(?i)^Cannot.*has (failed|ended)", out)`:       {"has ended"},
		`require.False(t, strings.Contains(out, "lost"))`:                    {"lost"},
		`require.Zero(t, w.Log.Count("lost"))`:                               {"lost"},
		`login("user:hush"); require.NotContains(t, out, "hush")`:            nil,
		`const s = "hush"; login(s); require.NotContains(t, out, s)`:         nil,
		`const s = "lost"; require.NotContains(t, out, s)`:                   {"lost"},
		`var re = regexp.MustCompile("lost"); require.NotRegexp(t, re, out)`: {"lost"},
	} {
		require.Equal(t, want, goTestTexts(t, "package p; func f() {"+body+"}").unprintable(product), body)
	}
	for script, want := range map[string][]string{
		"! stderr .":                             nil,
		"! grep 'has failed' events":             nil,
		"! stdout 'has failed|was lost'":         {"was lost"},
		"[root] ! ttyout lost":                   {"lost"},
		"# lost\n! stderr lost\n! grep lost log": {"lost", "lost"},
		"stdout 'was lost'\n! stdout lost":       nil,
	} {
		require.Equal(t, want, scriptTexts(t, script).unprintable(product), script)
	}
}
