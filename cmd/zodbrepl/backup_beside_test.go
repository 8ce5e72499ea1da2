package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
)

// liveSite has a live backup, and a standby in b/ that follows its target.
type liveSite struct {
	*offsite
	live *process
}

func newLiveSite(t *testing.T, kind, options string) *liveSite {
	s := &liveSite{offsite: newOffsite(t, kind)}
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.live = s.start("backup --live --increment-every 1h " + options)
	s.start("watch --interval 50ms" + asStandby)
	s.requireDelivery()
	return s
}

// requireDelivery commits, and waits until the standby has that.
func (s *liveSite) requireDelivery() {
	s.t.Helper()
	s.upload(7, "meanwhile")
	until(s.t, "a commit on the standby", func() bool { return same(s.t, s.data, "b/Data.fs") })
}

// keepCommitting requires the delivery of a commit in each of some rounds of the live backup.
func (s *liveSite) keepCommitting(rounds int) {
	s.t.Helper()
	for range rounds {
		s.requireDelivery()
		time.Sleep(time.Second)
	}
}

func TestAFullOrDeepBackupWorksBesideTheLiveBackup(t *testing.T) {
	for _, kind := range testkit.Size([]string{"directory"}, []string{"directory", "encrypted bucket"}) {
		t.Run(kind, func(t *testing.T) {
			s := newLiveSite(t, kind, "")
			require.Contains(t, s.run(75, "backup"), "--full")
			s.requireDelivery()
			deltas := len(s.stored(`\.deltafsz$`))
			require.Contains(t, s.run(0, "backup --full -v"), "a full backup, because: asked for")
			require.Len(t, s.stored(`\.fsz$`), 2)
			require.Len(t, s.stored(`\.deltafsz$`), deltas+1, "it dates the lag of a standby that is stuck")
			s.requireDelivery()
			s.run(0, "backup --deep")

			file, err := os.OpenFile(s.data, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = file.WriteAt([]byte("X"), int64(bytes.Index(s.read(s.data), []byte("persistent"))))
			require.NoError(t, err)
			require.NoError(t, file.Close())
			require.Contains(t, s.run(4, "backup --deep"), "repair")
			s.run(0, "backup --replaced")
			s.requireRecovered("-r READ")
			s.requireDelivery()
			s.stop(s.live)
		})
	}
}

func TestCommitsReachTheTargetWhileAnotherBackupWritesAndShips(t *testing.T) {
	testkit.Long(t, "a live backup polls")
	for _, kind := range []string{"directory", "encrypted bucket"} {
		t.Run(kind, func(t *testing.T) { commitBesideABackup(t, newLiveSite(t, kind, "--increment-size 1")) })
	}
}

func commitBesideABackup(t *testing.T, s *liveSite) {
	lock, err := backend.LockFile(t.Context(), filepath.Join("repo", lockfile.Writing), "a long comparison")
	require.NoError(t, err)
	s.keepCommitting(6)
	require.NoError(t, lock.Close())
	require.LessOrEqual(t, strings.Count(s.live.stderr.String(), "the backup failed"), 1)

	hasShipped := false
	ctx := crashpoint.WithWrapper(t.Context(), func(p backend.Place) backend.Place { // the shipment has its lock
		s.keepCommitting(14)
		hasShipped = true
		return p
	})
	var out bytes.Buffer
	require.Zero(t, runUntil(ctx, []string{"zodbrepl", "backup", "--full"}, &out, &out), &out)
	require.True(t, hasShipped)
	require.NotContains(t, s.live.stderr.String(), "not reaching")
	s.requireDelivery()
	s.stop(s.live)
	s.run(0, "verify -r READ")
}

func TestTheStandbysFollowARollbackByHand(t *testing.T) {
	s := newBadDay(t, "directory")
	require.NoError(t, os.WriteFile(s.data, s.goodData, 0o640))
	s.run(0, "backup --replaced")
	s.requireFollowing()
	require.FileExists(t, "b/Data.fs.diverged-"+s.good.String())
}
