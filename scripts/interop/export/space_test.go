//go:build interop

package export

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTooLittleSpaceIsFoundBeforeItIsUsed(t *testing.T) {
	t.Parallel()
	_, repo := backedUp(t)
	small, large := t.TempDir(), t.TempDir()
	for who, dirs := range map[string][2]string{`the chain \S+`: {small, large}, "the export": {large, small}} {
		const mount = `mount -t tmpfs -o size=64k small "$0" && exec "$@"`
		out, err := command(t, "unshare", "-m", "sh", "-c", mount, small, binary, "export", "-r", repo, "--path", "/",
			"--scratch", dirs[0], "-o", dirs[1]+"/a.zexp").CombinedOutput()
		require.Error(t, err)
		assert.Regexp(t, small+" has 64.* free, but "+who+" needs ", string(out))
	}
}
