package live_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/kernel"
	"zodbrepl/restore/monitor"
	"zodbrepl/transport/live"
)

// delegate does what an NFS server does for a reader of the only journal.
func delegate(t *testing.T, d backend.Dir) (*os.File, error) {
	journals, err := filepath.Glob(d.Path("journal/*"))
	require.NoError(t, err)
	require.Len(t, journals, 1)
	f, err := os.Open(journals[0])
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	return f, kernel.LeaseRead(f)
}

func TestAStallIsReportedAndARecallIsNot(t *testing.T) {
	simulated(t, func(t *testing.T, s *site) {
		health := &monitor.Live{Places: 2}
		s.o.Observer, s.o.Targets[0].Place = health, backend.Answering(s.target, backend.Limits{Write: time.Hour})
		s.run()
		for _, d := range []backend.Dir{s.target, s.o.Repository} {
			time.Sleep(2 * time.Second)
			reader, err := delegate(t, d)
			require.NoError(t, err)
			s.commit(1)
			time.Sleep(9 * time.Second)
			require.Empty(t, health.Findings())
			time.Sleep(2 * time.Second)
			require.Contains(t, health.String(), d.String()+" immediately: the directory is unresponsive")
			reader.Close()
			s.until(s.target, "after the stall")
			time.Sleep(time.Second)
			require.Empty(t, health.Findings())
		}
	})
}

func TestNoReaderOfASharedJournalGetsADelegation(t *testing.T) {
	simulated(t, func(t *testing.T, s *site) {
		opened := make(chan *os.File, 99)
		ctx, stop := context.WithCancel(crashpoint.WithWrapper(t.Context(),
			func(func(string) *os.File) func(string) *os.File { // as on NFS
				return func(path string) *os.File {
					f, _ := os.OpenFile(path, os.O_WRONLY, 0)
					opened <- f
					return f
				}
			}))
		s.o.Every = 10 * time.Second
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { _ = live.Run(ctx, s.o) })
		time.Sleep(s.o.Every / 2)
		for range 2 {
			s.commit(1)
			time.Sleep(s.o.Every)
			for _, d := range []backend.Dir{s.target, s.o.Repository} {
				_, err := delegate(t, d)
				require.Error(t, err)
				require.ErrorIs(t, (<-opened).Close(), os.ErrClosed, "the journal before")
			}
		}
		stop()
		running.Wait()
		require.Len(t, opened, 2)
		require.ErrorIs(t, (<-opened).Close(), os.ErrClosed)
	})
}
