package live_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/transport/live"
)

func TestCommitsPassAFullBackupThatIsDueAfterADelta(t *testing.T) {
	for _, making := range []time.Duration{0, 2 * time.Second} { // with 0, the delta does not arrive either
		test := func(t *testing.T, s *site, reader backend.Source) {
			backup, ship, calls := s.o.Backup, s.o.Targets[0].Ship, 0
			var hasFull atomic.Bool
			s.o.Backup = func(ctx context.Context, had history.Boundary) error {
				if calls++; calls == 3 {
					time.Sleep(making)
					hasFull.Store(true)
					_, err := incremental.Backup(ctx,
						incremental.BackupOptions{Data: s.o.Data, Repository: s.o.Repository, Full: true})
					return err
				}
				if err := backup(ctx, had); err != nil || calls != 2 {
					return err
				}
				return live.ErrFullIsDue
			}
			s.o.Targets[0].Ship = func(ctx context.Context, known bool) error {
				if time.Sleep(time.Millisecond); hasFull.Load() {
					<-ctx.Done()
				}
				return ship(ctx, known)
			}
			s.o.Every = 20 * time.Second
			s.run()
			time.Sleep(s.o.Every - 500*time.Millisecond)
			for range 6 {
				s.commit(1)
				time.Sleep(6 * time.Second)
				require.True(t, hasFull.Load())
				require.Equal(t, s.g.LastTID(), s.recoverable(reader))
			}
		}
		t.Run(fmt.Sprint("directory ", making), func(t *testing.T) {
			simulated(t, func(t *testing.T, s *site) { test(t, s, s.target) })
		})
		t.Run(fmt.Sprint("segments ", making), func(t *testing.T) {
			sealed(t, func(t *testing.T, s *sealedSite) { test(t, s.site, s.reader) })
		})
	}
}
