package backend

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// stating is a place with a statement and a name. Any operation on it panics.
type stating struct {
	Place
	can Abilities
}

func (s stating) Abilities() Abilities { return s.can }
func (s stating) String() string       { return "vault://top" }

func TestAPlaceThatStatesNothingHasTheAbilitiesOfADirectory(t *testing.T) {
	require.Equal(t, CanAppend|CanRename|CanCreateExclusively, AbilitiesOf(struct{ Place }{}))
	require.Equal(t, AllAbilities, AbilitiesOf(Dir("/missing")))
}

func TestRequireNamesWhatIsMissing(t *testing.T) {
	for _, c := range []struct {
		can, need Abilities
		missing   string
	}{
		{AllAbilities, AllAbilities, ""},
		{CanRename, CanRename, ""},
		{CanRename, CanAppend | CanRename, "append to files"},
		{CanCreateExclusively, AllAbilities, "append to files or rename files"},
		{CanAppend, AllAbilities, "rename files or create a name exclusively"},
	} {
		err := Require(Answering(stating{can: c.can}, Limits{}), c.need, "a test")
		if c.missing == "" {
			require.NoError(t, err)
			continue
		}
		require.EqualError(t, err, "vault://top cannot "+c.missing+", which a test needs")
		require.ErrorIs(t, err, errors.ErrUnsupported)
		require.Equal(t, strings.HasSuffix(c.missing, "exclusively"), errors.Is(err, ErrNotExclusive))
		require.NotEmpty(t, fault.Next(err))
	}
}

func TestNoProbeIsWrittenToAPlaceWithoutExclusiveCreation(t *testing.T) {
	p := stating{can: CanAppend | CanRename}
	require.ErrorIs(t, ProveExclusive(t.Context(), p), ErrNotExclusive)
	_, _, err := Probe(t.Context(), p)
	require.ErrorIs(t, err, ErrNotExclusive)
}

// The compiler accepts a wrapper without the optional method, and the wrapper then claims every ability.
func TestEveryWrapperPassesTheAbilitiesOn(t *testing.T) {
	var wrappers, declaring []string
	scan := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		name := func(e ast.Expr) string {
			return filepath.Dir(path) + "." + strings.TrimPrefix(types.ExprString(e), "*")
		}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.TypeSpec:
				if s, ok := n.Type.(*ast.StructType); ok && slices.ContainsFunc(s.Fields.List, embedsPlace) {
					wrappers = append(wrappers, name(n.Name))
				}
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.Name == "Abilities" {
					declaring = append(declaring, name(n.Recv.List[0].Type))
				}
			}
		}
		return nil
	}
	for _, tree := range []string{"../../incremental", "../../transport", "../../restore", "../../cmd"} {
		require.NoError(t, filepath.WalkDir(tree, scan))
	}
	require.Contains(t, wrappers, "../../incremental/backend.answering")
	require.Subset(t, declaring, wrappers, "a type that embeds a Place needs the method Abilities: see AbilitiesOf")
}

func embedsPlace(f *ast.Field) bool {
	names := []string{"Place", "backend.Place", "incremental.Place"}
	return len(f.Names) == 0 && slices.Contains(names, types.ExprString(f.Type))
}
