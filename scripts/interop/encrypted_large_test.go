//go:build interop

package interop

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport/encrypted"
)

// A file over 1 MiB is encrypted by our own code. A last chunk that is full must still be marked as the last.
func TestTheRealAgeDecryptsALargeFile(t *testing.T) {
	t.Parallel()
	const name, chunk = "2026-01-02-03-04-05.fs", 64 << 10
	for what, size := range map[string]int{
		"with one byte in its last chunk": 16*chunk + 1,
		"of whole chunks":                 17 * chunk,
		"with over 256 chunks":            257*chunk - 1,
	} {
		t.Run(what, func(t *testing.T) {
			dir, want := t.TempDir(), testkit.Noise(size)
			target, url, key := encryptedTarget(t, dir)
			place, plain := encrypted.New(backend.Dir(target), key, url), filepath.Join(dir, "plain")
			require.NoError(t, backend.ProveExclusive(t.Context(), place))
			require.NoError(t, backend.WriteFile(t.Context(), place, name, want))
			out, err := exec.Command("age", "-d", "-i", filepath.Join(dir, encrypted.RecoveryFile), "-o", plain,
				filepath.Join(target, name)).CombinedOutput()
			require.NoError(t, err, "%s", out)
			sameBytes(t, want, plain, "the decrypted file")
		})
	}
}
