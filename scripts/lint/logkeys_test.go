package lint

import (
	"go/ast"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// documentedKeys returns the keys of log lines, from the table in docs/scripting.md. One thing has one key in every
// package, so that a filter for it finds every line about it.
func documentedKeys(t *testing.T) []string {
	docs, err := os.ReadFile("../../docs/scripting.md")
	require.NoError(t, err)
	_, section, ok := strings.Cut(string(docs), "\n## Log lines\n")
	require.True(t, ok)
	section, _, _ = strings.Cut(section, "\n#")
	var keys []string
	for _, row := range regexp.MustCompile(`(?m)^\| (`+"`.*?`"+`) \|`).FindAllStringSubmatch(section, -1) {
		for key := range strings.SplitSeq(row[1], ", ") {
			keys = append(keys, strings.Trim(key, "`"))
		}
	}
	return keys
}

// skipped is how many arguments of a method of slog.Logger precede the keys.
var skipped = map[string]int{"Debug": 1, "Info": 1, "Warn": 1, "Error": 1, "Log": 3, "With": 0}

// skippedOfHint is the same of hints.Header.Warn.
const skippedOfHint = 4

func TestLogLinesHaveTheSameKeysEverywhere(t *testing.T) {
	documented, used := documentedKeys(t), map[string]bool{}
	productCalls(t, func(at string, call *ast.CallExpr) {
		for _, key := range keysOf(call) {
			used[key] = true
			if !slices.Contains(documented, key) {
				t.Errorf("%s: log key %q is not in docs/scripting.md", at, key)
			}
		}
	})
	require.ElementsMatch(t, documented, slices.Collect(maps.Keys(used)))
}

// keysOf returns the keys of a call of a logger, which is a variable or field named log, Log or logger.
func keysOf(call *ast.CallExpr) (keys []string) {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return nil
	}
	before, ok := skipped[method.Sel.Name]
	if !ok {
		return nil
	}
	switch lastName(method.X) {
	case "log", "Log", "logger":
	case "hint":
		before = skippedOfHint
	default:
		return nil
	}
	for i := before; i < len(call.Args); i += 2 {
		if lit, ok := call.Args[i].(*ast.BasicLit); ok {
			key, _ := strconv.Unquote(lit.Value)
			keys = append(keys, key)
		}
	}
	return keys
}

func lastName(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		return x.Sel.Name
	}
	return ""
}
