package audit_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// newExpiringSite has a third chain, after a pack that has removed the first blob.
func newExpiringSite(t *testing.T) *site {
	s := newSite(t)
	s.CommitBlobs(901)
	require.NoError(t, s.G.Pack(s.G.LastTID()))
	s.Step(1, s.BackingUpBlobs)
	s.turn(s.target)
	return s
}

func prune(ctx context.Context, s audit.Site, isRetained bool) (retention.Result, error) {
	return retention.Prune(ctx, s.Repository, retention.Options{Keep: retention.Keep{Last: 1}, Local: s.Repository,
		Log: s.Log, Veto: func(ctx context.Context, goes func(string) bool, last history.Name) error {
			return s.Outlive(ctx, s.Copies[1],
				audit.Expiry{From: s.Repository, Goes: goes, Last: last, IsRetained: isRetained})
		}})
}

// prunes reports whether all old chains of the repository are removed.
func (s *site) prunes(isRetained bool) bool {
	s.t.Helper()
	res, err := prune(s.ctx, s.Site, isRetained)
	require.NoError(s.t, err)
	old := res.Chains[:len(res.Chains)-1]
	held := slices.DeleteFunc(old, func(c retention.PrunedChain) bool { return c.Removed > 0 })
	require.Len(s.t, s.files(s.own, `\.fsz$`), 1+len(held))
	for _, c := range held {
		require.Equal(s.t, []string{"another copy"}, c.Reasons)
		require.Contains(s.t, s.warnings.String(), "another copy may need them")
	}
	return len(held) == 0
}

func TestNoFileExpiresThatAnotherCopyLacks(t *testing.T) {
	for _, file := range []string{`\.fsz$`, `\.deltafsz$`, `\.blobs$`, `^blobs/../`, `^log/.*2$`} {
		for i, how := range []string{"removed", "changed"} {
			t.Run(file+" "+how, func(t *testing.T) {
				testkit.OneIn(t, 2)
				s := newExpiringSite(t)
				want := s.files(s.target, needed)
				s.harm(s.first(s.target, file), how)
				s.MayWrite = false
				require.False(t, s.prunes(i == 0))
				require.Len(t, s.findings(s.target), 1)
				if !strings.Contains(file, "log") { // a damaged log does not show what the copy needs
					require.Len(t, s.files(s.own, `\.fsz$`), 2, "one old chain is enough")
				}

				s.MayWrite = true
				require.True(t, s.prunes(i == 0))
				require.Equal(t, want, s.files(s.target, needed))
				s.wait(time.Hour)
				require.NoError(t, s.Read(s.ctx, s.target, audit.Budget{}).Damage)
				require.Empty(t, s.findings(s.target))
			})
		}
	}
}

func TestDamageThatTheExpiredFilesCannotRepairHoldsNothing(t *testing.T) {
	s := newExpiringSite(t)
	s.counted.refusal = fs.ErrPermission
	s.harm(s.first(s.target, `^blobs/../`), "changed")
	s.harm(s.first(s.own, `^blobs/../`), "changed")
	s.harm(s.first(s.target, `^blobs/fc/`), "removed") // it does not expire
	require.True(t, s.prunes(true))
}

func TestAnAbsentCopyHoldsNoChainThatItIsKnownToHave(t *testing.T) {
	s := newExpiringSite(t)
	require.NoError(t, os.RemoveAll(string(s.Shipped)))
	require.True(t, s.prunes(true))
}

func TestOnlyALongerRetentionWaitsForAnEmptiedCopy(t *testing.T) {
	s := newExpiringSite(t)
	require.NoError(t, os.RemoveAll(string(s.Shipped)))
	require.NoError(t, os.Mkdir(string(s.Shipped), 0o750))
	require.False(t, s.prunes(true))
	require.True(t, s.prunes(false))
}

func TestACopyThatIsDownHoldsOnlyTheChainsThatItIsNotKnownToHave(t *testing.T) {
	s := newExpiringSite(t)
	for i := range 3 {
		s.CommitBlobs(902)
		require.NoError(t, s.G.Pack(s.G.LastTID()))
		s.Backup(s.BackingUpBlobs)
		if i == 0 {
			_, err := transport.Ship(s.ctx, shipment(s.Repo, s.Shipped))
			require.NoError(t, err)
		}
	}
	s.Copies[1].Err = fault.Unreachable
	require.False(t, s.prunes(true))
	require.Equal(t, 3, len(s.files(s.own, `\.fsz$`)), "the chain that was shipped last has got a delta at the pack")
}

func TestOnlyALongerRetentionIsReadWithoutALimit(t *testing.T) {
	for _, limit := range []func(*testing.T){audit.NoExpiryDownload, audit.NoExpiryTime} {
		for _, isRetained := range []bool{false, true} {
			t.Run("", func(t *testing.T) {
				limit(t)
				s := newExpiringSite(t)
				s.harm(s.first(s.target, `\.fsz$`), "changed")
				require.True(t, s.prunes(isRetained))
				require.Equal(t, isRetained, strings.Contains(s.warnings.String(), "were restored"))
			})
		}
	}
}

func TestAPruneThatStopsWhileItHealsHasRemovedNothing(t *testing.T) {
	s := newExpiringSite(t)
	own, want := s.files(s.own, needed+"|^pruned"), s.files(s.target, needed)
	s.harm(s.first(s.target, `\.fsz$`), "changed")
	for _, point := range []string{"file copied", "file kept", "file replaced"} {
		ctx, stop := context.WithCancel(s.ctx)
		ctx = crashpoint.With(ctx, func(at string) {
			if at == point {
				assert.Equal(t, own, s.files(s.own, needed+"|^pruned"))
				stop()
			}
		})
		_, err := prune(ctx, s.Site, false)
		require.ErrorIs(t, err, context.Canceled, point)
		require.Equal(t, own, s.files(s.own, needed+"|^pruned"))
		if point == "file kept" { // the replacement may have been completed
			require.NoError(t, os.RemoveAll(s.Shipped.Path(filepath.Base(s.first(s.own, `\.fsz$`)))))
		}
	}
	require.True(t, s.prunes(false))
	require.Equal(t, want, s.files(s.target, needed))
}

func TestAPruneThatIsKilledWhileItHealsHasRemovedNothing(t *testing.T) {
	if args := strings.Split(os.Getenv("KILLED_PRUNE"), "\n"); len(args) == 4 {
		now, err := time.Parse(time.RFC3339, args[3])
		require.NoError(t, err)
		repo, target := backend.Dir(args[0]), audit.Copy{Place: backend.Dir(args[1])}
		s := audit.Site{Repository: repo, Copies: []audit.Copy{{Place: repo, IsOwn: true}, target}, MayWrite: true,
			Log: slog.Default()}
		_, err = prune(crashpoint.With(clock.With(t.Context(), clock.Stopped(now)), func(at string) {
			if at == args[2] {
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			}
		}), s, true)
		t.Fatal("not killed", err)
	}
	for _, point := range []string{"file copied", "file kept", "file replaced"} {
		s := newExpiringSite(t)
		own, want := s.files(s.own, needed+"|^pruned"), s.files(s.target, needed)
		s.harm(s.first(s.target, `\.fsz$`), "changed")
		child := exec.Command(os.Args[0], "-test.run", t.Name())
		child.Env = append(os.Environ(), fmt.Sprintf("KILLED_PRUNE=%s\n%s\n%s\n%s", s.Repo, s.Shipped, point,
			s.now.Format(time.RFC3339)))
		out, err := child.CombinedOutput()
		require.EqualError(t, err, "signal: killed", string(out))
		require.Equal(t, own, s.files(s.own, needed+"|^pruned"))
		require.True(t, s.prunes(true))
		require.Equal(t, want, s.files(s.target, needed))
	}
}
