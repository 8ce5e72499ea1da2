//go:build interop

package item

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/scripts/interop/built"
)

const root = "../../.."

var binary string

func TestMain(m *testing.M) { built.Main(m, root, &binary) }

// docs/export.md states what these tests find. They are in Python, since they need Plone's own answers. Each module
// starts a site of its own.
func TestItemsComeBackIntoARunningPlone(t *testing.T) {
	testkit.Long(t, "it needs Plone")
	modules, err := filepath.Glob("test_*.py")
	require.NoError(t, err)
	require.NotEmpty(t, modules)

	for version, environment := range map[string]string{"6.0": ".venvplone60", "6.2": ".venvplone"} {
		for _, frontend := range []string{"Classic", "Volto"} {
			for _, module := range modules {
				t.Run(version+"-"+frontend+"-"+module, func(t *testing.T) {
					t.Parallel()
					runModule(t, environment, frontend, module)
				})
			}
		}
	}
}

func runModule(t *testing.T, environment, frontend, module string) {
	python, err := filepath.Abs(filepath.Join(root, environment, "bin", "python"))
	require.NoError(t, err)
	require.FileExists(t, python, "make interop FULL=1 makes it")

	cmd := exec.CommandContext(t.Context(), python, "-W", "ignore", "-m", "unittest", "-v", module)
	cmd.Env = append(os.Environ(), "TEST_ZODBREPL="+binary, "TEST_FRONTEND="+frontend, "TMPDIR="+t.TempDir(),
		"PYTHONDONTWRITEBYTECODE=1", "TZ=UTC")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `Ran [1-9]\d* test`, string(out))
}
