package standby_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/restore/restoretest"
)

// The old file and the new one have the same size and end hash.
func TestAStandbyGetsANewMagicWhereverItDies(t *testing.T) {
	for _, point := range []string{"never", "staged", "intended", "unindexed", "swapped"} {
		t.Run(point, func(t *testing.T) {
			p := restoretest.NewPair(t)
			p.Enlarge(repository.EndHashSpan + 4)
			for _, magic := range []string{"FS21", "FS30"} {
				f, err := os.OpenFile(p.G.Path(), os.O_WRONLY, 0)
				require.NoError(t, err)
				_, err = f.WriteString(magic)
				require.NoError(t, err)
				require.NoError(t, f.Close())
				p.Step(0)
				p.CrashAt(point)
				_, err = p.Watch()
				require.NoError(t, err)
				require.Equal(t, magic, string(p.StandbyBytes()[:4]))
			}
		})
	}
}
