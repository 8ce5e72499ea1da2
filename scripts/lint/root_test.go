package lint

import (
	"go/ast"
	"go/token"
	"strings"
	"testing"
)

// .ci/run repeats as root only the tests that ask testkit. A test that looks at its uid itself would never get root.
func TestATestThatNeedsRootAsksForIt(t *testing.T) {
	quickTests(t, func(set *token.FileSet, fn *ast.FuncDecl) {
		alwaysHasRoot := strings.Contains(set.Position(fn.Pos()).Filename, "/scripts/interop/")
		givesUpRoot := calls(fn, "unix.Setfsuid", "syscall.Setfsuid")
		if alwaysHasRoot || givesUpRoot {
			return
		}
		for n := range ast.Preorder(fn) {
			if branch, ok := n.(*ast.IfStmt); ok && calls(branch.Cond, "os.Getuid", "os.Geteuid") {
				t.Errorf("%s: use testkit.NeedRoot or testkit.IsRoot", set.Position(branch.Pos()))
			}
		}
	})
}
