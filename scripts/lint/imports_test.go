// Package lint checks what no linter knows: packages import each other one way only, log lines have the same keys
// everywhere, an error names unchanged data in a sentence, and lines are narrow.
package lint

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layers ranks the directories of the module. A package imports only from its own directory and from lower ranks, so
// restore and transport do not import each other.
var layers = map[string]int{
	"internal":       0,
	"filestorage":    1,
	"fixtures":       2,
	"incremental":    3,
	"restore":        4,
	"transport":      4,
	"restore/browse": 5,
	"scripts":        6,
	"cmd":            6,
}

// libraries lists, for a library of another module, the packages that may import it: the others use those packages.
var libraries = map[string][]string{
	"golang.org/x/crypto/ssh":                 {"zodbrepl/transport/ssh", "zodbrepl/internal/testing/sshtest"},
	"filippo.io/age":                          {"zodbrepl/transport/encrypted", "zodbrepl/internal/testing/sitetest"},
	"github.com/aws/aws-sdk-go-v2/service/s3": {"zodbrepl/transport/s3", "zodbrepl/internal/testing/s3test"},
	"github.com/pkg/sftp":                     {"zodbrepl/transport/sftp", "zodbrepl/internal/testing/sshtest"},
}

// testOnly lists the directories that exist for tests: no package of the product imports them.
var testOnly = []string{"fixtures", "scripts", "internal/testing", "incremental/backend/readtest",
	"restore/browse/graph/graphtest", "restore/browse/browsetest", "restore/restoretest", "transport/placetest"}

func isBelow(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func isTestOnly(path string) bool {
	return slices.ContainsFunc(testOnly, func(dir string) bool { return isBelow(path, dir) })
}

// layerOf returns the innermost directory of layers that has a package, or "".
func layerOf(path string) (layer string) {
	for dir := range layers {
		if isBelow(path, dir) && len(dir) > len(layer) {
			layer = dir
		}
	}
	return layer
}

// forbidden returns why one package must not import the other, or "".
func forbidden(from, to string) string {
	own, other := layerOf(from), layerOf(to)
	switch {
	case own == "":
		return from + " is in no layer"
	case own != other && layers[own] <= layers[other]:
		return from + " must not import " + to + ", which is in no lower layer"
	case isTestOnly(to) && !isTestOnly(from):
		return from + " must not import " + to + ", which is for tests"
	case from == "internal/testing/sitetest" && !isTestOnly(to):
		return "the model of the simulated site must share no code with the product, but imports " + to
	}
	return ""
}

// Tests are not bound by the layers: one may drive a whole chain from below.
func TestNoImportPointsUpward(t *testing.T) {
	out, err := exec.Command("go", "list", "-tags", "interop", "-json=ImportPath,Imports", "zodbrepl/...").Output()
	require.NoError(t, err)

	seen := 0
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); seen++ {
		var p struct {
			ImportPath string
			Imports    []string
		}
		require.NoError(t, d.Decode(&p))
		for _, imported := range p.Imports {
			if users, ok := libraries[imported]; ok {
				assert.Contains(t, users, p.ImportPath, "it must not import %s", imported)
			}
			if to, isOurs := strings.CutPrefix(imported, "zodbrepl/"); isOurs {
				assert.Empty(t, forbidden(strings.TrimPrefix(p.ImportPath, "zodbrepl/"), to))
			}
		}
	}
	require.Greater(t, seen, 8, "go list found hardly a package")
}

func TestTheLayersRefuseWhatTheyShould(t *testing.T) {
	for _, c := range []struct {
		name, from, to string
		allowed        bool
	}{
		{"a command uses the standby", "cmd/zodbrepl", "restore/standby", true},
		{"the standby uses the repository", "restore/standby", "incremental/repository", true},
		{"a search uses a recovery", "restore/browse/timeline", "restore", true},
		{"the demo uses the fixtures", "scripts/demo", "fixtures", true},
		{"internal knows nothing of ZODB", "internal/text/units", "filestorage", false},
		{"the format does not know the repository", "filestorage", "incremental", false},
		{"the repository does not know the transport", "incremental/copies/audit", "transport", false},
		{"the standby does not know the transport", "restore", "transport", false},
		{"the transport does not know the standby", "transport", "restore", false},
		{"a recovery does not know the searches", "restore", "restore/browse", false},
		{"nothing imports a command", "scripts/demo", "cmd/zodbrepl", false},
		{"the product has no fixtures in it", "cmd/zodbrepl", "fixtures", false},
		{"the product has no test helpers in it", "filestorage", "internal/testing/testkit", false},
		{"the model has no product in it", "internal/testing/sitetest", "internal/fault", false},
		{"a new directory needs a layer", "stream", "filestorage", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.allowed, forbidden(c.from, c.to) == "")
		})
	}
}
