package lint

import (
	"go/ast"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// drawnTree returns the directories in the drawing of docs/architecture.md, and those whose entries it lists.
func drawnTree(t *testing.T) (drawn []string, parents map[string]bool) {
	_, section, _ := strings.Cut(readPage(t, "../../docs/architecture.md"), "\n## The tree\n")
	section, _, _ = strings.Cut(section, "\n## ")

	parents = map[string]bool{}
	var above []string
	for _, row := range regexp.MustCompile(`(?m)^    ( *)((?:\w+, )*[\w/]+)`).FindAllStringSubmatch(section, -1) {
		depth := len(row[1]) / 2
		parent := path.Join(above[:depth]...)
		parents[parent] = true
		for name := range strings.SplitSeq(row[2], ", ") {
			drawn = append(drawn, path.Join(parent, name))
		}
		above = append(above[:depth], row[2])
	}
	return drawn, parents
}

func TestTheDrawnTreeIsTheRealOne(t *testing.T) {
	drawn, parents := drawnTree(t)
	require.True(t, parents["internal"])
	for _, dir := range drawn {
		assert.DirExists(t, filepath.Join("../..", dir))
	}

	missing := map[string]bool{}
	productNodes(t, func(at token.Position, _ *ast.File) {
		for dir := path.Dir(strings.TrimPrefix(at.Filename, "../../")); dir != "."; dir = path.Dir(dir) {
			if parents[path.Dir(dir)] && path.Base(dir) != "internal" && !isTestOnly(dir) {
				missing[dir] = true
			}
		}
	})
	for _, dir := range drawn {
		delete(missing, dir)
	}
	assert.Empty(t, missing, "add them to the tree in docs/architecture.md")
}

func TestThePathsInThePagesForDevelopersExist(t *testing.T) {
	source := regexp.MustCompile(
		"`((?:cmd|filestorage|incremental|internal|restore|scripts|transport)/[a-z0-9_./-]+)`")
	for _, page := range []string{"architecture.md", "design.md", "development.md"} {
		for _, m := range source.FindAllStringSubmatch(readPage(t, "../../docs/"+page), -1) {
			found, err := filepath.Glob(filepath.Join("../..", m[1]))
			require.NoError(t, err)
			assert.NotEmpty(t, found, "docs/%s has the path %s", page, m[1])
		}
	}
}

func TestEachPackageHasOneComment(t *testing.T) {
	comments := map[string]int{}
	productNodes(t, func(at token.Position, file *ast.File) {
		dir := path.Dir(at.Filename)
		count := comments[dir]
		if file.Doc != nil {
			count++
		}
		comments[dir] = count
	})
	for dir, count := range comments {
		assert.Equal(t, 1, count, dir)
	}
}
