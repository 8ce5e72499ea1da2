//go:build linux

package live_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

func TestCommitsIntoAReplacedDataFsStillReachTheTarget(t *testing.T) {
	for name, running := range map[string]bool{"while it runs": true, "after it has died": false} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T, s *site) {
				lock, err := os.Create(s.o.Data + ".lock")
				require.NoError(t, err)
				defer lock.Close()
				require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
				fmt.Fprintf(lock, " %d\n", os.Getpid())
				var reported atomic.Bool
				s.o.Backup = func(ctx context.Context, had history.Boundary) error {
					res, err := incremental.Backup(ctx, incremental.BackupOptions{Data: s.o.Data,
						Repository: s.o.Repository, Delivered: had})
					reported.Store(res.Damage != nil)
					return cmp.Or(err, res.Damage)
				}
				require.NoError(t, os.WriteFile(s.o.Data+".copy", restoretest.Read(t, s.o.Data), 0o644))
				if running {
					s.run()
					s.until(s.target, "the first increment")
					s.commit(2)
					s.until(s.target, "the journal")
				} else {
					require.NoError(t, s.o.Backup(t.Context(), history.Boundary{}))
					s.commit(2)
					_, _, ok := restoretest.WriteJournal(t, s.o.Repository, s.o.Data, "", s.o.Repository)
					require.True(t, ok)
				}

				require.NoError(t, os.Rename(s.o.Data+".copy", s.o.Data))
				if !running {
					s.run()
				}
				for range 2 {
					s.commit(2)
					require.Eventually(t, func() bool {
						res, _ := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.target, DryRun: true})
						return res.LastTID == s.g.LastTID()
					}, 3*time.Minute, time.Second)
				}
				require.Empty(t, s.ended, "it goes on")
				require.True(t, reported.Load())
				_, recorded := finding.Open(t.Context(), s.o.Data, s.o.Repository).Get(finding.ReplacedUnderServer)
				require.True(t, recorded)
			})
		})
	}
}
