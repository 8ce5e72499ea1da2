package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	// removesState matches the advice to remove a record of zodbrepl by hand, within one clause.
	removesState = regexp.MustCompile(`(?i)\b(rm|remove|removing|delete|deleting) ([^.;:|]|\.\S){0,50}?` +
		`(\b(hints|standby|findings)/|status files?\b|finding's file)`)
	// removesPath matches a message that removes a computed path, which may be such a record.
	removesPath = regexp.MustCompile(`(\brm( -\w+)*|(^|[:,] |\\n)remove( the files?)?) %`)
)

// removeOtherFiles are the sources whose messages remove a computed path outside hints/, standby/ and findings/.
var removeOtherFiles = []string{
	"filestorage/fsck.go", "filestorage/server_rescue.go", "filestorage/salvage/salvage.go", // beside Data.fs
	"restore/surplus/surplus.go",              // saved transactions
	"incremental/backend/lock.go",             // a lock
	"incremental/repository/journals_left.go", // in a scratch copy
}

func TestNobodyIsToldToRemoveARecordByHand(t *testing.T) {
	root := os.DirFS("../..")
	require.NoError(t, fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
		isSkipped := slices.Contains([]string{"fixtures", "testdata", "testing", "interop"}, filepath.Base(path))
		if err != nil {
			return err
		} else if e.IsDir() && (isSkipped || path != "." && e.Name()[0] == '.') {
			return fs.SkipDir
		}
		isSource := filepath.Ext(path) == ".go" && !strings.HasSuffix(path, "_test.go")
		isPage := slices.Contains([]string{".md", ".yml", ".yaml", ".html"}, filepath.Ext(path))
		if !isSource && !isPage || path == "CHANGELOG.md" {
			return nil
		}

		content, err := fs.ReadFile(root, path)
		require.NoError(t, err)
		texts := []string{strings.Join(strings.Fields(string(content)), " ")}
		if isSource {
			texts = messagesIn(t, content)
		}
		for _, text := range texts {
			found := removesState.FindString(text)
			if removesPath.MatchString(text) && !slices.Contains(removeOtherFiles, path) {
				found = text
			}
			if found != "" {
				t.Errorf("%s: %q: name a command such as retire, or say when the problem ends by itself", path, found)
			}
		}
		return nil
	}))
}

// messagesIn returns the strings of a source file. A concatenation is one string, with % for each computed part.
func messagesIn(t *testing.T, source []byte) (all []string) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.SkipObjectResolution)
	require.NoError(t, err)
	for n := range ast.Preorder(file) {
		if text := messageOf(n); strings.Contains(text, " ") {
			all = append(all, text)
		}
	}
	return all
}

func messageOf(n ast.Node) string {
	if sum, ok := n.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return messageOf(sum.X) + messageOf(sum.Y)
	}
	if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING {
		return text.Value[1 : len(text.Value)-1]
	}
	return "%"
}
