//go:build interop

package readers

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

const root = "../../.."

// binary is the real command, built once.
var binary string

func TestMain(m *testing.M) { built.Main(m, root, &binary) }

// python runs a file here with the real ZODB and ZEO, in an empty directory for what is temporary.
func python(t *testing.T, file string, args ...string) {
	t.Helper()
	t.Parallel()
	interpreter, err := filepath.Abs(filepath.Join(root, ".venv", "bin", "python"))
	require.NoError(t, err)
	cmd := exec.Command(interpreter, append([]string{file}, args...)...)
	cmd.Env = append(os.Environ(), "ZODBREPL="+binary, "TMPDIR="+t.TempDir(), "PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", file, out)
	t.Logf("%s", out)
}

// Under -short, those that have neither threads nor timeouts of their own, one of each kind.
func TestTheTestsOfZODBAndZEO(t *testing.T) {
	python(t, "suites.py", testkit.Size([]string{"testStoreTwoObjects", "testLoadBeforeUndo", "testSimpleHistory",
		"testSimpleIteration", "testSimpleTransactionalUndo", "testReadMethods", "testWriteMethods"}, nil)...)
}

func TestTheAnswersAreThoseOfTheRealServer(t *testing.T) {
	var files []string
	for _, name := range fixturetest.Names(t) {
		if !strings.HasPrefix(name, "bad-") { // ZODB takes the rest of some for a tail, and we refuse them
			files = append(files, fixturetest.Path(t, name))
		}
	}
	python(t, "same.py", files...)
}

func TestTLSBlobsAndTheToolsOfZODB(t *testing.T) {
	testkit.Long(t, "it needs zodbtools")
	zodbtools, err := filepath.Abs(filepath.Join(root, ".venv58", "bin", "python"))
	require.NoError(t, err)
	python(t, "tools.py", zodbtools)
}

func TestClientsOnPython2(t *testing.T) {
	testkit.Long(t, "it needs Python 2")
	for _, name := range []string{"python", "python-zeo51"} {
		t.Run(name, func(t *testing.T) {
			python2, err := filepath.Abs(filepath.Join(root, ".venv27", "bin", name))
			require.NoError(t, err)
			require.FileExists(t, python2, "scripts/python2.sh makes it")
			python(t, "python2.py", python2)
		})
	}
}

func TestReadersUnderLoadAndAPromotion(t *testing.T) {
	testkit.Long(t, "its 21 clients need the whole machine")
	python(t, "load.py")
}
