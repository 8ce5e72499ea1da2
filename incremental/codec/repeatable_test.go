package codec

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// A copy with patches heals one without by compressing again, which helps only if the bytes are the same. A library
// that changes them ends that for the existing backups, and needs a note in docs/upgrade.md.
func TestCompressionGivesTheSameBytesInEachRun(t *testing.T) {
	raw := testkit.Text(4200 << 10)
	for c, want := range map[Codec]string{Gzip{}: "7e0ebd6db0f5c2b4", Zstd{}: "d662a63d539dbb7c"} {
		for _, jobs := range []int{1, 3} {
			sum := sha256.New()
			w := c.NewWriter(sum, Effort{Jobs: jobs})
			_, err := w.Write(raw)
			require.NoError(t, err)
			require.NoError(t, w.Close())
			if got := fmt.Sprintf("%.8x", sum.Sum(nil)); got != want {
				t.Errorf("%s gives %s", c.Name(), got)
			}
		}
	}
}
