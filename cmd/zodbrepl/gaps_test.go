package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

// shipWithKey follows the step of check for a gap whose only source is encrypted.
func (s *offsite) shipWithKey() {
	s.t.Helper()
	require.Contains(s.t, s.run(1, "check"), "zodbrepl ship --all --key RECOVERY.KEY")
	require.Empty(s.t, s.run(0, "ship --all --key keys/recovery.key"))
}

// gappy is a moving site with a clock and a policy. A target that is left out of the configuration is away.
type gappy struct {
	*moving
	hours  int
	policy string
}

func newGappy(t *testing.T, kind, policy string) *gappy {
	s := &gappy{moving: newMoving(newOffsite(t, kind)), policy: policy}
	s.use("OLD", "WRITE")
	return s
}

func (s *gappy) use(targets ...string) {
	s.configure(fmt.Sprintf("key: none\nmax-age: 1000d\nnode-name: %s\ntargets: ['%s']\n%s", s.node,
		strings.Join(targets, "', '"), s.policy))
}

func (s *gappy) wait(hours int) {
	s.hours += hours
	s.later(time.Duration(s.hours) * time.Hour)
}

// days is grow with a day before each backup.
func (s *gappy) days(kinds string) {
	for _, kind := range kinds {
		s.wait(24)
		s.grow(string(kind))
	}
}

// missChains lets WRITE miss the end of its chain, and two more chains. The repository loses them in a failover, so
// only OLD has them. The next backup is the first one that WRITE gets again.
func (s *gappy) missChains() {
	s.days("F")
	s.use("OLD")
	s.days("dFdFF")
	s.failOver()
	s.use("OLD", "WRITE")
	s.wait(24)
}

func TestATargetThatWasAwayGetsTheChainsThatItHasMissed(t *testing.T) {
	eachOffsite(t, func(t *testing.T, o *offsite) {
		s := &gappy{moving: newMoving(o)}
		s.use("OLD", "WRITE")
		s.missChains()
		require.Empty(t, s.run(0, "backup"))
		s.requireSound("READ", s.shape("OLD"))
		require.True(t, strings.HasPrefix(s.shape("READ"), "FdFdFF"))
		s.requireQuiet()
	}, testkit.Size([]string{"directory"}, append([]string{"directory", "sftp"}, offsiteKinds...))...)
}

func TestAGapIsFilledWithWhatThePolicyRetains(t *testing.T) {
	s := newGappy(t, "directory", "keep-within: 60h\nprune: true\nprune-targets: true")
	s.days("F")
	s.use("OLD")
	s.days("Fd")
	s.run(0, "backup --name launch")
	s.days("FdddFddF")
	s.use("OLD", "WRITE")
	s.days("F")
	s.days("d")
	s.requireSound("READ", "FdFFd")
	s.run(0, "recover -r READ --at name:launch -o out/Data.fs --no-blobs")
	s.requireQuiet()
}

func TestALostRepositoryGetsItsRetainedChainsBack(t *testing.T) {
	s := newGappy(t, "directory", "keep-last: 4")
	s.days("FFdFd")
	s.loseRepository()
	s.days("F")
	s.requireSound("repo", "FdFdF")
	require.Contains(t, s.run(1, "check"), "had lost its backups")
	s.days("d")
	s.requireQuiet()
}

func TestShipAllSendsTheChainThatABackupHasSkipped(t *testing.T) {
	s := newGappy(t, "directory", "")
	s.days("FdFd")
	s.loseRepository()
	s.days("F")
	require.Equal(t, "F", s.shape("repo"), "a target may have far more than a repository without a policy had")
	require.Empty(t, s.run(0, "ship -r OLD --all --target repo"))
	s.requireSound("repo", "FdFdF")
	s.days("dd")
	s.requireSound("repo", "FdFdFdd")
	s.requireQuiet()
}

func TestAChainThatOnlyTheRecoveryKeyReadsIsReportedAndHeld(t *testing.T) {
	s := newGappy(t, "encrypted directory", "keep-last: 2\nprune: true")
	s.words["VAULT"] = "file://" + s.words["OLD"] + "?keep-last=-1"
	s.use("VAULT", "WRITE")
	s.days("F")
	s.use("WRITE")
	s.days("FFFF")
	s.use("VAULT", "WRITE")
	s.wait(24)
	hook := newReceiver(t)
	require.Contains(t, s.run(0, "backup --webhook "+hook.URL), "they cannot be sent")
	require.Contains(t, hook.notifications(t), "warning")
	s.wait(24)
	require.Empty(t, s.run(0, "backup"), "one mail is enough")

	require.Contains(t, s.run(0, "prune -r READ --keep-last 1"), "another copy may need them")
	require.Equal(t, "FFF", s.shape("READ"), "the vault has the other two")
	s.shipWithKey()
	s.run(0, "check")
	s.requireSound("OLD", "FFFFF")
	require.Empty(t, s.run(0, "prune -r READ --keep-last 1"))
	require.Equal(t, "F", s.shape("READ"))
}

func TestAGapThatDoesNotFitIsAWarningUntilItFitsOrIsGivenUp(t *testing.T) {
	for _, step := range []string{"free space", "prune"} {
		t.Run(step, func(t *testing.T) {
			s := newTightSite(t, 1, false)
			s.configure("keep-last: 9")
			require.NoError(t, os.Rename(s.dir, "away"))
			for night := range 4 {
				s.nextDay()
				s.run(1, "backup --full")
				if night == 1 { // the target cannot continue where it has ended
					s.run(0, "prune -r repo --keep-last 1 --ignore-damage")
				}
			}
			require.NoError(t, os.Rename("away", s.dir))
			size := s.disk(testMinFree+7*s.size("site/Data.fs")/2, s.dir)
			s.nextDay()
			require.Contains(t, s.run(0, "backup --full"), "does not fit")
			require.Equal(t, filepath.Base(s.fulls("repo")[2]), filepath.Base(s.fulls(s.dir)[1]), "the newest first")
			said := s.run(1, "check")
			require.Contains(t, said, "is missing 2 retained chains")

			if step == "prune" {
				s.run(0, s.stepWith(said, "--keep-last"))
			} else {
				size.Add(3 * chainBytes)
				s.nextDay()
			}
			require.Empty(t, s.run(0, "backup"))
			s.run(0, "check")
			require.Equal(t, step != "prune", len(s.fulls(s.dir)) == 5)
		})
	}
}

func (s *gappy) killBackup(point string) {
	diesAt(s.t, point, func(ctx context.Context) {
		r, err := app.NewRequest(ctx, []string{"zodbrepl", "backup"}, io.Discard, io.Discard)
		require.NoError(s.t, err)
		require.NoError(s.t, backupAll(r.Context(ctx), r))
	})
}

func TestAFillingThatIsKilledContinuesAfterAnHour(t *testing.T) {
	for _, point := range []string{"gap noted", "older file published", "older entry created"} {
		t.Run(point, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newGappy(t, "directory", "")
			s.missChains()
			s.killBackup(point)
			require.Empty(t, s.run(0, "backup"))
			require.NotEqual(t, s.shape("OLD"), s.shape("READ"), "the run may still be sending them")
			s.run(0, "check")
			s.later(time.Duration(s.hours+40) * time.Hour)
			require.Contains(t, s.run(1, "check"), "is missing 3 retained chains")

			s.wait(2)
			require.Empty(t, s.run(0, "backup"))
			s.requireSound("READ", s.shape("OLD"))
			s.requireQuiet()
		})
	}
}

func TestARefillThatIsKilledLeavesASoundRepository(t *testing.T) {
	for _, point := range []string{"marked entries removed", "chain unmarked", "older entry created"} {
		t.Run(point, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newGappy(t, "directory", "keep-last: 9")
			s.days("FdFd")
			s.loseRepository()
			s.wait(24)
			s.killBackup(point)
			s.run(0, "verify -r repo")
			s.wait(2)
			require.Empty(t, s.run(0, "backup"))
			s.requireSound("repo", "FdFdF")
		})
	}
}

func TestBackupsGoOnWhileAGapIsFilled(t *testing.T) {
	s := newGappy(t, "directory", "")
	s.missChains()
	backups := 0
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "older blobs sent" {
			backups++
			s.wait(2) // the gap is due again, and the run that has it is still sending
			s.grow("d")
			s.run(0, fmt.Sprintf("recover -r READ -o out/%d.fs --no-blobs", backups))
			require.True(t, same(t, s.data, fmt.Sprintf("out/%d.fs", backups)))
		}
	})
	require.Zero(t, runUntil(ctx, []string{"zodbrepl", "backup"}, t.Output(), t.Output()))
	require.Equal(t, 4, backups)
	s.requireSound("READ", s.shape("OLD"))
	s.requireQuiet()
}

func TestAGapIsFilledAfterTheBackupsOfAllDatabases(t *testing.T) {
	config := databases(t, "a", "b")
	a, b := filepath.Join(filepath.Dir(config), "a"), filepath.Join(filepath.Dir(config), "b")
	text, err := os.ReadFile(config)
	require.NoError(t, err)
	withTarget := strings.Replace(string(text), "repository: "+a, "targets: ["+t.TempDir()+"], repository: "+a, 1)
	require.NoError(t, os.WriteFile(config, []byte("keep-last: 9\n"+withTarget), 0o600))
	t.Setenv("ZODBREPL_CONFIG", config)
	said(t, 0, "backup")
	require.NoError(t, errors.Join(os.RemoveAll(a), os.Mkdir(a, 0o750), grow(b+".fs", false, 1, 300, "", false)))

	var deltas []int
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "gap noted" {
			deltas = append(deltas, deltasIn(t, b))
		}
	})
	require.Zero(t, runUntil(ctx, []string{"zodbrepl", "backup", "--parallel", "1"}, t.Output(), t.Output()))
	require.Equal(t, []int{1}, deltas)
}

func TestAPruneKeepsTheBeginningOfAChainThatIsRetained(t *testing.T) {
	for name, c := range map[string]struct{ policy, backup, prune string }{
		"for a name, on any host": {"keep-last: 1", "backup --name launch", "prune -r OTHER --keep-last 1"},
		"for a later point":       {"keep-within: 3d", "backup", "prune -r WRITE --keep-within 3d"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newGappy(t, "directory", c.policy+"\nprune-targets: true")
			s.days("F")
			s.use("OLD")
			s.days("dddddd")
			s.run(0, c.backup)
			s.days("F")
			s.failOver()
			s.use("OLD", "WRITE")
			s.wait(24)
			s.killBackup("gap noted")
			require.Equal(t, "FF", strings.TrimRight(s.shape("READ"), "d"))

			s.words["OTHER"] = filepath.Join(t.TempDir(), "copy") // the master has no record of it
			require.NoError(t, os.CopyFS(s.words["OTHER"], os.DirFS(s.dir)))
			s.run(0, c.prune)
			require.Equal(t, "FF", strings.TrimRight(s.shape("OTHER"), "d"))
			s.wait(2)
			s.run(0, "backup")
			require.True(t, strings.HasPrefix(s.shape("READ"), "FddddddF"))
		})
	}
}

// The records do not show when the rest of the chain was made. Only the listing of OLD shows that it has expired.
func TestTheBeginningOfAChainExpiresWithItsRest(t *testing.T) {
	s := newGappy(t, "directory", "keep-within: 60h\nprune-targets: true")
	s.words["VAULT"] = "file://" + s.words["OLD"] + "?keep-last=-1"
	s.use("VAULT", "WRITE")
	s.days("F")
	s.wait(24 * 30) // so that the later pause counts
	s.days("F")
	s.use("VAULT")
	s.days("d")
	s.wait(24 * 30)
	s.days("F")
	s.failOver()
	s.use("VAULT", "WRITE")
	s.days("Fd")
	s.requireSound("READ", "FFd")
	require.Empty(t, s.run(0, "prune -r WRITE --keep-within 60h"))
	s.requireQuiet()
}

func TestAFullBackupThatHasLostItsEntryExpiresWithItsDeltas(t *testing.T) {
	s := newGappy(t, "directory", "")
	for _, kind := range "FdF" {
		s.wait(24 * 100)
		s.grow(string(kind))
	}
	require.NoError(t, os.Remove("repo/log/00001-0000000001"))
	s.run(0, "prune -r repo --keep-within 40d")
	require.Equal(t, "F", s.shape("repo"))
}

func TestWhatAPruneHasGivenUpComesBackOnlyOnRequest(t *testing.T) {
	s := newGappy(t, "directory", "keep-last: 9\nprune-targets: true")
	s.days("FdFF")
	s.run(0, "prune -r WRITE --keep-last 1")
	s.days("dd")
	s.requireSound("READ", "Fdd")
	s.requireQuiet()

	require.Contains(t, s.run(0, "ship --all -v"), "sent only with --deleted")
	s.requireSound("READ", "Fdd")
	require.Contains(t, s.run(2, "ship --deleted"), "needs --all")

	require.Empty(t, s.run(0, "ship --all --deleted"))
	s.requireSound("READ", "FdFFdd")
	require.Empty(t, s.stored("/pruned/"))
	s.requireQuiet()
}

// The disk OLD has chains that WRITE has never had. It is away while the operator removes confidential content.
func TestADiskThatReturnsSpreadsNoChainThatWasGivenUp(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted directory"} {
		t.Run(kind, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newGappy(t, kind, "keep-last: 9\nprune-targets: true")
			s.missChains()
			s.use("WRITE")
			s.days("F")
			s.run(0, "prune -r repo --keep-last 1")
			s.run(0, "prune -r READ --keep-last 1")

			s.use("OLD", "WRITE")
			s.days("dd")
			s.requireSound("READ", "Fdd")
			s.requireSound("repo", "Fdd")
			s.requireQuiet()
		})
	}
}

func TestADayWithoutAGapCostsABucketNoRequestForIt(t *testing.T) {
	s := newUnlockedSite(t)
	s.configure("targets: ['WRITE']")
	s.addChains(3, 1)
	s.run(0, "prune -r WRITE --keep-last 1")
	s.wait(25 * time.Hour)
	s.run(0, "backup")
	s.wait(25 * time.Hour)
	withOlder := s.measure("backup")

	s.run(0, "prune -r repo --keep-last 1")
	s.wait(25 * time.Hour)
	s.run(0, "backup")
	s.wait(25 * time.Hour)
	require.Equal(t, s.measure("backup"), withOlder)
}

func TestRetireNeedsNoDiscardForChainsThatNoPolicyRetains(t *testing.T) {
	const policy = "max-age: 1000d\nkeep-last: 1\nprune: true\nprune-targets: true\n"
	for name, c := range map[string]struct {
		options string
		code    int
	}{
		"the expired bases of a patch":   {"", 0},
		"those with a policy in its URL": {"&keep-last=2", 0},
		"not those of a former vault":    {"&keep-last=-1", 3},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPacking(t, "directory", 2)
			require.Len(t, s.chains("READ"), 3)
			s.configure(policy + "targets: ['" + transport.WithPatches(s.dir) + c.options + "', plain]")
			s.commit(s.data, 2, 50, false)
			s.run(0, "backup")
			s.run(0, "ship --all")
			require.Len(t, s.chains("READ"), 3)
			require.Len(t, s.chains("plain"), 1)

			s.configure(policy + "targets: [plain]")
			s.run(c.code, "retire "+site.Absolute(s.dir))
		})
	}
}
