package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// longOnly lists the packages that only make test-all runs: HOSTS in the Makefile.
var longOnly = regexp.MustCompile(`^scripts/interop/(cluster|hosts|machine|mounts|packages)/`)

// quickTests visits each function in the test files of the first two tiers that does not call testkit.Long.
func quickTests(t *testing.T, visit func(set *token.FileSet, fn *ast.FuncDecl)) {
	t.Helper()
	out, err := exec.Command("go", "list", "-tags", "interop", "-f", "{{.Dir}}", "zodbrepl/...").Output()
	require.NoError(t, err)
	root, err := filepath.Abs("../..")
	require.NoError(t, err)
	set := token.NewFileSet()
	for dir := range strings.Lines(string(out)) {
		dir = strings.TrimSuffix(dir, "\n")
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if !strings.HasSuffix(path, "_test.go") || longOnly.MatchString(strings.TrimPrefix(path, root+"/")) {
				continue
			}
			file, err := parser.ParseFile(set, path, nil, 0)
			require.NoError(t, err)
			for _, d := range file.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && !calls(fn, "testkit.Long") {
					visit(set, fn)
				}
			}
		}
	}
}

// calls reports whether a call of one of the functions is in or below a node.
func calls(below ast.Node, functions ...string) bool {
	for n := range ast.Preorder(below) {
		if call, ok := n.(*ast.CallExpr); ok && slices.Contains(functions, types.ExprString(call.Fun)) {
			return true
		}
	}
	return false
}

var (
	drawsASeed = regexp.MustCompile(`^(rapid\.Check|(math)?rand\.(N|Perm|Shuffle|(Int|Uint|Float)\d*[Nn]?))$`)
	isAtMost   = regexp.MustCompile(`^(require|assert)\.Less(OrEqual)?f?$`)
	simulate   = []string{"synctest.Test", "restoretest.Simulate", "restoretest.Simulated"}
)

// byChance returns the ways in which a function lets chance decide a test, as far as its text shows them.
func byChance(fn *ast.FuncDecl) (found []string) {
	for n := range ast.Preorder(fn) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		switch name := types.ExprString(call.Fun); {
		case name == "runtime.NumGoroutine":
			found = append(found, "it counts the goroutines of the process: use testing/synctest")
		case drawsASeed.MatchString(name):
			found = append(found, name+" draws a new seed: use testkit.Seed or testkit.Check")
		case isAtMost.MatchString(name) && calls(call.Args[1], "time.Since") && !calls(fn, simulate...):
			found = append(found, "it has an upper bound on real time: count events, or use testing/synctest")
		}
	}
	return found
}

func TestNoQuickTestDependsOnChance(t *testing.T) {
	seen := 0
	quickTests(t, func(set *token.FileSet, fn *ast.FuncDecl) {
		seen++
		for _, why := range byChance(fn) {
			t.Errorf("%s: %s: %s", set.Position(fn.Pos()), fn.Name, why)
		}
	})
	require.Greater(t, seen, 500)
}

func TestChanceIsRecognised(t *testing.T) {
	const bound = "require.Less(t, time.Since(begun), time.Second)"
	for body, want := range map[string]int{
		"before := runtime.NumGoroutine()":         1,
		"seed := rand.Uint64(); n := rand.IntN(3)": 2,
		"rapid.Check(t, property)":                 1,
		bound:                                      1,
		"synctest.Test(t, func(t *testing.T) {" + bound + "})": 0,
		"require.Greater(t, time.Since(begun), time.Second)":   0,
		"rand.New(rand.NewPCG(testkit.Seed(t), 0)).IntN(3)":    0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+body+"}", 0)
		require.NoError(t, err)
		require.Len(t, byChance(file.Decls[0].(*ast.FuncDecl)), want, body)
	}
}

func TestThePromisesHaveTestsInTheCheck(t *testing.T) {
	page, err := os.ReadFile("../../docs/development.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(page), "\n## The tests of the promises\n")
	section, _, _ = strings.Cut(section, "\n## ")
	named := regexp.MustCompile(`\bTest[A-Z]\w+`).FindAllString(section, -1)
	require.NotEmpty(t, named)
	quick := make(map[string]bool)
	quickTests(t, func(_ *token.FileSet, fn *ast.FuncDecl) { quick[fn.Name.Name] = true })
	for _, name := range named {
		require.True(t, quick[name], "docs/development.md names %s, which .ci/run does not run", name)
	}
}
