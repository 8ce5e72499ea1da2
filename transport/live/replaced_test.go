package live_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// promoteAnother makes a copy of Data.fs the master in the repository.
func (s *site) promoteAnother() {
	data := filepath.Join(s.t.TempDir(), "Data.fs")
	require.NoError(s.t, os.WriteFile(data, restoretest.Read(s.t, s.o.Data), 0o644))
	_, err := standby.Promote(s.t.Context(), standby.PromoteOptions{Data: data, Source: s.o.Repository})
	require.NoError(s.t, err)
}

// A journal does not name its writer. Behind the entry of another host, its readers take it for that host's.
func TestAReplacedMasterWritesNoJournalBehindThePromotion(t *testing.T) {
	for name, failure := range map[string]error{
		"promoted just after a backup":    nil,
		"the backup fails before it asks": fault.New(fault.Busy, "a prune has the lock"),
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T, s *site) {
				backup, last := s.o.Backup, s.g.LastTID()
				var runs atomic.Int64
				s.o.Backup = func(ctx context.Context, had history.Boundary) error {
					switch run := runs.Add(1); {
					case run == 1:
						require.NoError(t, backup(ctx, had))
						s.promoteAnother()
						s.commit(2)
						return failure
					case run < 4 && failure != nil:
						return failure
					}
					return backup(ctx, had)
				}
				s.run()
				select {
				case err := <-s.ended:
					require.ErrorIs(t, err, fault.Refused)
				case <-time.After(time.Hour):
					t.Fatal("the replaced master goes on")
				}
				for _, d := range []backend.Dir{s.o.Repository, s.target} {
					journals, err := repository.Journals(t.Context(), d)
					require.NoError(t, err)
					require.NotContains(t, journals, history.Name{Epoch: 2}, d)
				}
				res, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.o.Repository, DryRun: true})
				require.NoError(t, err)
				require.Equal(t, last, res.LastTID, "the new master has no other transaction")
			})
		})
	}
}
