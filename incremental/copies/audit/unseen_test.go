package audit_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport"
)

func shipment(repo, target backend.Dir) transport.ShipOptions {
	return transport.ShipOptions{Repository: repo, Targets: []string{string(target)},
		Log: slog.New(slog.DiscardHandler)}
}

func (s *site) ship() {
	_, err := transport.Ship(s.ctx, shipment(s.Repo, s.Shipped))
	require.NoError(s.t, err)
}

func (s *site) emptyTarget() {
	require.NoError(s.t, errors.Join(os.RemoveAll(string(s.Shipped)), os.Mkdir(string(s.Shipped), 0o750)))
}

// TestKilledChild is the process of site.kills.
func TestKilledChild(t *testing.T) {
	args := strings.Split(os.Getenv("KILLED_CHILD"), "\n")
	if len(args) == 1 {
		t.Skip("not a child")
	}
	var points atomic.Int64
	ctx := crashpoint.With(context.Background(), func(string) {
		if strconv.FormatInt(points.Add(1), 10) == args[1] {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
	})
	repo, target := backend.Dir(args[2]), backend.Dir(args[3])
	now, err := time.Parse(time.RFC3339, args[5])
	ctx = clock.With(ctx, clock.Stopped(now))
	switch args[0] {
	case "backup":
		_, err = incremental.Backup(ctx, incremental.BackupOptions{Repository: repo, Data: args[4], Full: true})
	case "ship":
		_, err = transport.Ship(ctx, shipment(repo, target))
	case "continue":
		_, err = transport.Continue(ctx, transport.ContinueOptions{Repository: repo, Data: args[4],
			Targets: args[3:4]})
	case "verify":
		own, other := audit.Copy{Place: repo, IsOwn: true}, audit.Copy{Place: target}
		s := audit.Site{Repository: repo, Copies: []audit.Copy{own, other}, MayWrite: true, Log: slog.Default()}
		s.CompareEntries(ctx, other)
		err = errors.Join(s.Read(ctx, own, audit.Budget{}).Failure, s.Read(ctx, other, audit.Budget{}).Failure)
	case "audit", "look":
		s := audit.Site{Repository: repo, Copies: []audit.Copy{{Place: repo, IsOwn: true}, {Place: target}},
			MayWrite: args[0] == "audit", Log: slog.Default()}
		if res := s.Turn(ctx, s.Copies[1], audit.Occasion{}); s.MayWrite {
			err = res.Failure
		}
	}
	require.NoError(t, err)
}

// kills does some work in a process that is killed at its nth crash point, and reports whether it had so many.
func (s *site) kills(work string, nth int) bool {
	s.wait(time.Minute)
	child := exec.Command(os.Args[0], "-test.run", "TestKilledChild")
	child.Env = append(os.Environ(),
		fmt.Sprintf("KILLED_CHILD=%s\n%d\n%s\n%s\n%s\n%s", work, nth, s.Repo, s.Shipped, s.G.Path(),
			s.now.Format(time.RFC3339)))
	out, err := child.CombinedOutput()
	if err != nil || nth == 1 {
		require.EqualError(s.t, err, "signal: killed", string(out))
	}
	return err != nil
}

// newUnseenSite has a chain of three entries that no round has seen.
func newUnseenSite(t *testing.T) *site {
	s := siteOf(t, restoretest.NewPair(t))
	for range 3 {
		s.Grow(1)
		s.Backup()
	}
	s.ship()
	return s
}

func TestAChainIsMissedWhereverItsWriterWasKilled(t *testing.T) {
	for i, work := range []string{"backup", "ship"} {
		for nth, isKilled := 1, true; isKilled; nth += testkit.Size(3, 1) {
			s := newUnseenSite(t)
			if work == "ship" {
				s.Backup(restoretest.AsFull)
			}
			isKilled = s.kills(work, nth)
			s.Backup(restoretest.AsFull)
			s.Backup(restoretest.AsFull)
			s.ship()
			c := s.Copies[i]
			good := s.files(c, needed)
			s.harm(s.first(c, `\.dat$`), "removed")
			s.vanish(c, 3, 4) // the end of one chain, and all of the next
			require.NoError(t, s.nextDay(c).Damage)
			require.Equal(t, good, s.files(c, needed), "%s %d", work, nth)
		}
	}
}

func TestAnEmptiedTargetMissesTheChainThatNoFullHasEnded(t *testing.T) {
	for nth, isKilled := 1, true; isKilled; nth++ {
		s := newUnseenSite(t)
		s.Backup(restoretest.AsFull)
		isKilled = s.kills("ship", nth)
		s.Grow(1)
		s.Backup()
		s.ship()
		s.emptyTarget()
		s.Backup(restoretest.AsFull)
		s.ship()
		require.NoError(t, s.nextDay(s.target).Damage)
		require.Equal(t, s.files(s.own, needed), s.files(s.target, `^log/.*\d$|fsz$`), nth)
	}
}

func TestTheOldChainsOfAnEmptiedTargetOutliveAKilledAudit(t *testing.T) {
	for nth, isKilled := 1, true; isKilled; nth++ {
		s := newUnseenSite(t)
		s.emptyTarget()
		s.Backup(restoretest.AsFull)
		o := shipment(s.Repo, s.Shipped)
		o.AfterBackup = true
		_, err := transport.Ship(s.ctx, o)
		require.NoError(t, err)
		s.Step(1)
		isKilled = s.kills("audit", nth)
		good := s.files(s.own, needed)
		require.NoError(t, s.nextDay(s.target).Damage, nth)
		require.Equal(t, good, s.files(s.target, `^log/.*\d$|fsz$`), nth)
	}
}

func TestAnEmptiedRepositoryIsKnownWhereverItsBackupWasKilled(t *testing.T) {
	s := newUnseenSite(t)
	for nth, isKilled := 1, true; isKilled; nth++ {
		require.NoError(t, errors.Join(os.RemoveAll(string(s.Repo)), os.Mkdir(string(s.Repo), 0o750)))
		isKilled = s.kills("continue", nth)
		_, err := transport.Continue(s.ctx, transport.ContinueOptions{Repository: s.Repo, Data: s.G.Path(),
			Targets: []string{string(s.Shipped)}})
		require.NoError(t, err)
		require.True(t, auditstate.OfOwn(s.Repo).WasEmptied(s.ctx), nth)
	}
}

func TestAShortDatIsWrittenWhereverItsHealingWasKilled(t *testing.T) {
	s := newSite(t)
	good, dat := s.files(s.target, `\.dat$`), s.first(s.target, `\.dat$`)
	line, _, _ := strings.Cut(good[filepath.Base(dat)], "\n")
	for nth, isKilled := 1, true; isKilled; nth++ {
		require.NoError(t, os.WriteFile(dat, []byte(line+"\n"), 0o640))
		s.wait(24 * time.Hour)
		isKilled = s.kills("audit", nth)
		require.Contains(t, []string{line + "\n", good[filepath.Base(dat)]}, string(restoretest.Read(t, dat)), nth)
		require.NoError(t, s.turn(s.target).Damage, nth)
		require.Equal(t, good, s.files(s.target, `\.dat$`), nth)
	}
}

func TestANewTargetMissesNoChain(t *testing.T) {
	s := siteOf(t, restoretest.NewPair(t))
	s.Backup()
	s.Backup(restoretest.AsFull)
	s.ship()
	require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.target))
	require.Len(t, s.files(s.target, `fsz$`), 1)
}

func TestEachChainOfACopyHasOneRecord(t *testing.T) {
	s := newUnseenSite(t)
	s.Backup(restoretest.AsFull)
	s.ship()
	const records = `^hints/.*reach-`
	require.Len(t, s.files(s.own, records), 3)
	s.turn(s.own)
	good := s.files(s.own, records)
	for name := range good {
		s.harm(filepath.Join(string(s.Repo), name), "changed")
	}
	for _, c := range s.Copies {
		require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(c))
	}
	require.Equal(t, good, s.files(s.own, records))
	require.True(t, s.prunes(true))
	s.nextDay(s.own)
	require.Len(t, s.files(s.own, records), 3)
}

func TestAChainIsNotedAlthoughTheStartOfItsEpochIsLost(t *testing.T) {
	s := newUnseenSite(t)
	good := s.files(s.own, needed)
	s.vanish(s.own, 0)
	s.Backup(restoretest.AsFull)
	s.ship()
	s.vanish(s.own, 1, 2, 3)
	require.NoError(t, s.nextDay(s.own).Damage)
	require.Subset(t, s.files(s.own, needed), good)
}

// newSiteWithBlockedEnd has a target without its last two entries, and with a short delta in the way of a shipment.
func newSiteWithBlockedEnd(t *testing.T) (s *site, good map[string]string) {
	s = newUnseenSite(t)
	good = s.files(s.target, needed)
	s.harm(s.Shipped.Path("log/00001-0000000002"), "removed")
	s.harm(s.Shipped.Path("log/00001-0000000003"), "removed")
	s.harm(s.first(s.target, `deltafsz$`), "cut")
	_, err := transport.Ship(s.ctx, shipment(s.Repo, s.Shipped))
	require.ErrorIs(t, err, backend.ErrNameTaken)
	return s, good
}

func TestTheLostEndOfATargetComesBackPastADamagedFile(t *testing.T) {
	s, good := newSiteWithBlockedEnd(t)
	require.Equal(t, 2, s.turn(s.target).Healed, "the rest is left to the shipment")
	s.ship()
	require.Equal(t, good, s.files(s.target, needed))
}

func TestALostEndComesBackWhereverItsHealingWasKilled(t *testing.T) {
	hadBareEntry := false
	for nth, isKilled := 1, true; isKilled; nth++ {
		s, good := newSiteWithBlockedEnd(t)
		isKilled = s.kills("audit", nth)
		_, err := verify.Repository(s.ctx, s.Shipped, verify.Options{})
		isBare := len(s.files(s.target, `^log/.*2$`)) == 1 && err != nil
		hadBareEntry = hadBareEntry || isBare
		_, _ = transport.Ship(s.ctx, shipment(s.Repo, s.Shipped)) // the schedule goes on
		s.wait(time.Minute)
		require.NoError(t, s.turn(s.target).Damage, nth)
		s.ship()
		require.Equal(t, good, s.files(s.target, needed), nth)
	}
	require.True(t, hadBareEntry, "no kill fell between the entry and its data")
}
