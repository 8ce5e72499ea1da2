//go:build interop

package interop

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/repository"
)

func TestADrillOpensTheDataFsWithZODB(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"undo.fs", "blobs-zlib.fs", "nothing.fs"} {
		data, repo := fixturetest.Copy(t, file), t.TempDir()
		zodbrepl(t, "backup", "-f", data, "-r", repo, "--no-blobs")
		for name, venv := range versions() {
			var d repository.Drill
			out := zodbrepl(t, "drill", "-r", repo, "--scratch", t.TempDir(), "--no-blobs", "--python",
				python(t, venv), "--json")
			require.NoError(t, json.Unmarshal([]byte(out), &d))
			require.True(t, d.OK)
			require.Contains(t, d.Moments[0].OpenedBy, name)
		}
	}
}
