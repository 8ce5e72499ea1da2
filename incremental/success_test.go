package incremental

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/hints"
)

func TestTheLastSuccessIsRememberedWithoutWritingData(t *testing.T) {
	w := newWorld(t)
	require.Empty(t, hints.LastRuns(w.repo, hints.Backups))
	w.grow(1)
	w.backup()
	began := func() time.Time { return hints.LastRuns(w.repo, hints.Verifications, hints.Backups)[0].Began }
	first := began()
	require.Equal(t, w.now.UTC(), first)
	require.Positive(t, hints.LastRuns(w.repo, hints.Backups)[0].Seconds)

	files := opened(t, w.repo, func() { require.Equal(t, "none", w.backup().Action) }) // an hour later
	require.NotContains(t, files, "hints/backup.done")
	require.Equal(t, first.Add(time.Hour), began(), "nothing was committed, and all is backed up")

	require.NoError(t, os.Rename(w.data, w.data+".away"))
	w.now = w.now.Add(time.Hour)
	_, err := w.try()
	require.Error(t, err)
	require.Equal(t, first.Add(time.Hour), began())
}
