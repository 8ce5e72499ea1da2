package fscheck

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

func TestABadSectorIsDamageAndASignalIsNoFailure(t *testing.T) {
	o := Options{Data: filepath.Join(t.TempDir(), "Data.fs"), Log: slog.New(slog.DiscardHandler)}
	require.NoError(t, os.WriteFile(o.Data, []byte("FS30"), 0o600))
	fail := func(ctx context.Context, errno syscall.Errno) (kinds []finding.Kind, next string) {
		err := o.failed(ctx, &os.PathError{Op: "read", Path: o.Data, Err: errno})
		for _, f := range finding.Open(t.Context(), o.Data, nil).All() {
			kinds = append(kinds, f.Kind)
		}
		return kinds, fault.Next(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	kinds, _ := fail(stopped, syscall.EINTR)
	require.Empty(t, kinds)

	kinds, _ = fail(t.Context(), syscall.ESTALE)
	require.Equal(t, []finding.Kind{finding.UnfinishedCheckFS}, kinds)
	visible, err := filepath.Glob(o.Data + ".zodbrepl-findings/*.json")
	require.NoError(t, err)
	require.Empty(t, visible, "an earlier release would take it for damage")

	kinds, next := fail(t.Context(), syscall.EIO)
	require.Contains(t, kinds, finding.DamagedData)
	require.Contains(t, next, "zodbrepl repair")
}
