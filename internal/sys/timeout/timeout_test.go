package timeout

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestAnOperationThatHangsIsAbandonedAndItsLateResultReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume, released := make(chan struct{}), make(chan int)
		_, err := Get(t.Context(), Limit{Where: Path("/mnt/zodb"), After: time.Minute}, func() (int, error) {
			<-resume
			return 7, nil
		}, func(n int) { released <- n })
		require.ErrorIs(t, err, fault.Unreachable)
		require.ErrorContains(t, err, "/mnt/zodb")
		close(resume)
		require.Equal(t, 7, <-released)
	})
}

func TestProgressRestartsTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		moved := make(chan struct{})
		require.NoError(t, Do(t.Context(), Limit{Where: Path("x"), After: time.Minute, Moved: moved}, func() error {
			for range 10 {
				<-time.After(50 * time.Second)
				moved <- struct{}{}
			}
			return nil
		}))
	})
}

func TestAnOperationThatHangsEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		resume := make(chan struct{})
		defer close(resume)
		require.Equal(t, context.Canceled, Do(ctx, Limit{}, func() error {
			cancel()
			<-resume
			return nil
		}))
	})
}

// To open a named pipe blocks in the kernel until it has a writer.
func TestAHungDirectoryHasOneProbeHoweverOftenItIsAsked(t *testing.T) {
	var probes Probes
	hung := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(hung, 0o600))
	first := probes.probe(hung)
	for range 3 {
		require.False(t, probes.Responds(t.Context(), hung, time.Millisecond))
		require.Equal(t, first, probes.probe(hung))
	}
	require.True(t, probes.Responds(t.Context(), filepath.Dir(hung), time.Hour))

	writer, err := os.OpenFile(hung, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer writer.Close()
	require.True(t, probes.Responds(t.Context(), hung, time.Hour))
}
