package transport

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
)

func TestALargeCorruptFileIsNotPublishedInABucket(t *testing.T) {
	inBuckets(t, func(t *testing.T, s *s3test.Server, to, from string) {
		m := newMaster(t)
		inc := m.backupMuch(3 * batchBytes / 2)
		path := m.repo.Path(inc.File)
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Greater(t, len(content), batchBytes)
		flip := func() {
			content[100] ^= 1
			require.NoError(t, os.WriteFile(path, content, 0o600))
		}

		flip()
		require.ErrorIs(t, m.shipAsCommand(to), fault.Corrupt)
		require.Empty(t, s.List("site/"+inc.File))

		flip()
		require.NoError(t, m.shipAsCommand(to))
		requireVerified(t, from)
	})
}
