package incremental

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
)

func TestNoCrashLeavesAnUncomparedFullBackupWithoutItsFinding(t *testing.T) {
	for nth, died := 1, true; died; nth++ {
		w := newWorld(t)
		for range 4 {
			w.grow(1)
			w.backup()
		}
		entry, aside := w.repo.Path("log/00001-0000000002"), filepath.Join(t.TempDir(), "entry")
		require.NoError(t, os.Rename(entry, aside))
		died = w.dieAtNth(nth, full)
		fulls, _ := filepath.Glob(w.repo.Path("*.fs*"))
		_, isOwed := finding.Open(t.Context(), "", w.repo).Get(finding.UncomparedData)
		require.True(t, isOwed || died && len(fulls) == 1, nth)
		require.NoError(t, os.Rename(aside, entry))
		w.backup(func(o *BackupOptions) { o.Deep = true })
		require.Empty(t, finding.Open(t.Context(), "", w.repo).All(), nth)
	}
}
