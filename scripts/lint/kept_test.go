package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// An error shows the sentence about unchanged data on a line of its own, without a label: a noun alone ("the
// repository") would say nothing there.
func TestUnchangedDataIsNamedInASentence(t *testing.T) {
	verb := regexp.MustCompile(`\b(is|are|was|were|stands|%s)\b|^"%s"$`)
	found := 0
	productCalls(t, func(at string, call *ast.CallExpr) {
		argument := map[string]int{"Keeping": 0, "keeping": 1}
		i, ok := argument[lastName(call.Fun)]
		if !ok || i >= len(call.Args) {
			return
		}
		if text, ok := call.Args[i].(*ast.BasicLit); ok {
			found++
			if !verb.MatchString(text.Value) {
				t.Errorf("%s: %s is no sentence", at, text.Value)
			}
		}
	})
	require.Greater(t, found, 100)
}

var productPositions = token.NewFileSet()

// productFiles parses the code that is no test, once for all rules.
var productFiles = sync.OnceValues(func() (files []*ast.File, err error) {
	err = filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(productPositions, path, nil, parser.SkipObjectResolution|parser.ParseComments)
		files = append(files, file)
		return err
	})
	return files, err
})

// productNodes visits every node of a type in the module's product code.
func productNodes[N ast.Node](t *testing.T, visit func(at token.Position, node N)) {
	t.Helper()
	files, err := productFiles()
	require.NoError(t, err)
	for _, file := range files {
		for n := range ast.Preorder(file) {
			if node, ok := n.(N); ok {
				visit(productPositions.Position(n.Pos()), node)
			}
		}
	}
}

// productCalls visits every call in the module's product code.
func productCalls(t *testing.T, visit func(at string, call *ast.CallExpr)) {
	t.Helper()
	productNodes(t, func(at token.Position, call *ast.CallExpr) { visit(at.String(), call) })
}

// Whoever owns a directory decides what its names lead to; internal/sys/durable checks this. So no other package opens
// a file for writing, or changes names, by a path.
func TestOnlyDurableWritesByPath(t *testing.T) {
	writes := regexp.MustCompile(
		`^os\.(OpenFile|Create|WriteFile|Rename|Remove|Chown|Chmod|Truncate|Link|Symlink|Mkdir)$`)
	exempt := regexp.MustCompile(`^\.\./\.\./(internal|scripts|fixtures|.*test)/`)
	productCalls(t, func(at string, call *ast.CallExpr) {
		sel, ok := call.Fun.(*ast.SelectorExpr)
		if !ok || exempt.MatchString(at) {
			return
		}
		if x, ok := sel.X.(*ast.Ident); ok && writes.MatchString(x.Name+"."+sel.Sel.Name) {
			t.Errorf("%s: %s.%s: use internal/sys/durable", at, x.Name, sel.Sel.Name)
		}
	})
}
