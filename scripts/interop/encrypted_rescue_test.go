//go:build interop

package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/scripts/interop/runbook"
)

func TestTheRealAgeRecoversADatabaseWithoutBlobs(t *testing.T) {
	t.Parallel()
	data, rescue := fixturetest.Copy(t, "plain.fs"), t.TempDir()
	_, url, _ := encryptedTarget(t, rescue)
	zodbrepl(t, "backup", "-f", data, "-r", t.TempDir(), "--ship", url)
	var script string
	for _, step := range runbook.Steps(t, filepath.Join(root, "docs/encryption.md"), "Recovery without zodbrepl") {
		script += step.Command + "\n"
	}
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir = rescue
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	want, err := os.ReadFile(data)
	require.NoError(t, err)
	sameBytes(t, want, filepath.Join(rescue, "Data.fs"), "the recovered Data.fs")
}
