package incremental

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/fault"
)

func TestRunsAreCountedFromRunToRun(t *testing.T) {
	w := newWorld(t)
	hints.Backups.HasFailed(t.Context(), w.repo, errors.New("failed"))
	require.NoDirExists(t, w.repo.Path(layout.HintsDir), "it may be no repository at all")
	for range 2 {
		w.grow(1)
		w.backup()
	}
	tally := func() hints.Tally { return hints.Backups.ReadTally(t.Context(), w.repo) }
	two := tally()
	require.EqualValues(t, 2, two.Took.Counts[6])
	require.Positive(t, two.Took.Seconds)
	files := opened(t, w.repo, func() { w.backup() })
	require.NotContains(t, files, layout.HintsDir+"/backup.tally")
	require.Equal(t, two, tally(), "there was nothing to do")

	refused := fault.New(fault.Refused, "it is a standby")
	for _, err := range []error{refused, refused, errors.New("full"), fault.Busy, fault.Usage} {
		hints.Backups.HasFailed(t.Context(), w.repo, fmt.Errorf("backup: %w", err))
	}
	require.Equal(t, hints.Tally{Took: two.Took, Failed: map[string]int64{"refused": 2, "failed": 1}}, tally())
	require.Zero(t, hints.Shipments.ReadTally(t.Context(), w.repo))
}

// A backup depends on none of its hints.
func TestADamagedTallyBeginsAnew(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	w.backup()
	path := w.repo.Path(layout.HintsDir + "/backup.tally")
	for _, damage := range []func() error{
		func() error { return os.WriteFile(path, []byte(`{"host":`), 0o644) },
		func() error { return os.Remove(path) },
	} {
		require.NoError(t, damage())
		require.Zero(t, hints.Backups.ReadTally(t.Context(), w.repo))
		w.grow(1)
		require.Equal(t, "delta", w.backup().Action)
		require.EqualValues(t, 1, hints.Backups.ReadTally(t.Context(), w.repo).Took.Counts[6])
	}
	require.NoError(t, os.Remove(path))
	require.NoError(t, os.MkdirAll(path+"/directory", 0o755))
	w.grow(1)
	require.Equal(t, "delta", w.backup().Action)
}
