//go:build interop

package export

import (
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
)

func TestTooLittleSpaceIsFoundBeforeItIsUsed(t *testing.T) {
	t.Parallel()
	data, repo, small, large := filepath.Join(t.TempDir(), "Data.fs"), t.TempDir(), t.TempDir(), t.TempDir()
	g, err := fixtures.Create(data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	_, err = g.CommitRandom(rand.New(rand.NewPCG(1, 2)), 20, 50<<10)
	require.NoError(t, err)
	run(t, binary, "backup", "-f", data, "-r", repo)
	for who, dirs := range map[string][2]string{`the chain \S+`: {small, large}, "the export": {large, small}} {
		const mount = `mount -t tmpfs -o size=64k small "$0" && exec "$@"`
		out, err := command(t, "unshare", "-m", "sh", "-c", mount, small, binary, "export", "-r", repo, "--path", "/",
			"--scratch", dirs[0], "-o", dirs[1]+"/a.zexp").CombinedOutput()
		require.Error(t, err)
		assert.Regexp(t, small+" has 64.* free, but "+who+" needs ", string(out))
	}
}
