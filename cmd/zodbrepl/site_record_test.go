package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
	"zodbrepl/transport/s3/accesskey"
)

// ask returns what the target shows of its site now.
func (s *offsite) ask() siterecord.Report {
	place, err := transport.Open(s.words["READ"], transport.Options{})
	require.NoError(s.t, err)
	defer place.Close()
	r, err := siterecord.Ask(hostContext(s.t), place)
	require.NoError(s.t, err)
	return r
}

func TestEveryKindOfTargetShowsThePolicy(t *testing.T) {
	kinds := []string{"encrypted directory", "sftp", "encrypted sftp", "encrypted locked bucket"}
	eachOffsite(t, func(t *testing.T, s *offsite) {
		if s.bucket != nil {
			s.bucket.Intercept(s3test.DenyDelete)
			s.words["WRITE"] += "&lock=2d"
		}
		s.backup()
		require.False(t, s.ask().HasPolicy, "a command line with paths knows no policy")

		s.configure("targets: ['WRITE']\nkeep-monthly: 12\nprune-targets: true\ntime-zone: Europe/Berlin")
		s.run(0, "backup")
		r := s.ask()
		require.Equal(t, []any{retention.Keep{Monthly: 12}, true, "Europe/Berlin"},
			[]any{r.Keep, r.Prunes, r.TimeZone})

		s.configure("targets: ['WRITE']\nkeep-monthly: 24")
		live := s.start("backup --live")
		require.Eventually(t, func() bool { return s.ask().Keep.Monthly == 24 }, time.Minute, 10*time.Millisecond)
		s.stop(live)
		s.run(0, "verify -r READ")
	}, kinds[:testkit.Size(1, len(kinds))]...)
}

func TestAnIdleMasterWritesAndListsNothing(t *testing.T) {
	s := newMeteredSite(t)
	s.run(0, "backup")
	s.run(0, "backup")
	var idle traffic
	for range 10 {
		s.wait(time.Minute)
		idle = idle.plus(1, s.measure("backup"))
	}
	require.Equal(t, [2]float64{0, 0}, [2]float64{idle.lists, idle.writes})
	s.memory.With(func(c *s3test.Contents) {
		require.Contains(t, c.Objects, "site/zodbrepl.site")
		require.Zero(t, c.Objects["site/zodbrepl.site"].LockedUntil)
	})
}

func (s *meteredSite) awaitRecord() {
	require.Eventually(s.t, func() (ok bool) {
		s.memory.With(func(c *s3test.Contents) { _, ok = c.Objects["site/zodbrepl.site"] })
		return ok
	}, time.Minute, 10*time.Millisecond)
}

func TestAPromotedStandbyPrunesTheTargetByTheLongerPolicyOfItsFormerMaster(t *testing.T) {
	s := newOffsite(t, "directory")
	now := time.Now()
	nextDay := func() {
		now = now.Add(24 * time.Hour)
		t.Setenv("ZODBREPL_NOW", now.Format(time.RFC3339))
	}
	s.configure("targets: ['WRITE']\nprune-targets: true\nkeep-last: 10")
	for range 3 {
		nextDay()
		s.run(0, "backup --full")
	}

	s.data, s.blobs = "b/Data.fs", "b/blobs"
	standby := func(keep int) {
		text := "data: %s\nblobs: %s\nrepository: %s\nfrom: %s\ntargets: [%[4]s]\nprune-targets: true\nkeep-last: %d\n"
		require.NoError(t, os.WriteFile("site.yaml", fmt.Appendf(nil, text, site.Absolute(s.data),
			site.Absolute(s.blobs), site.Absolute("b/repo"), s.dir, keep), 0o600))
	}
	standby(1)
	s.run(0, "watch --once")
	s.run(0, "promote")
	for range 2 {
		nextDay()
		s.run(0, "backup --full")
	}
	require.Len(t, s.stored(`\.fsz$`), 5)
	require.Equal(t, 10, s.ask().Keep.Last, "a third host learns the site's policy")
	require.Contains(t, s.run(0, "status"), "is pruned by the longer retention of a former master: keep-last: 10")

	standby(2)
	nextDay()
	s.run(0, "backup")
	require.Len(t, s.stored(`\.fsz$`), 2)
	require.NotContains(t, s.run(0, "status"), "former master:")
}

func TestALiveBackupPrunesNoTargetBeforeItsFirstShipment(t *testing.T) {
	s := newMeteredSite(t)
	s.configure("targets: ['WRITE']\nprune-targets: true\nkeep-last: 2")
	lock, err := backend.LockFile(t.Context(), "repo/"+hints.ShipLock(site.Parse(s.words["WRITE"]).Name), "target")
	require.NoError(t, err)
	live := s.start("backup --live")
	require.Eventually(t, func() bool { return strings.Contains(live.stderr.String(), "not reaching the target") },
		time.Minute, 10*time.Millisecond)
	require.NoError(t, lock.Close())
	s.awaitRecord()
	s.stop(live)
	require.NotContains(t, live.stderr.String(), "not pruned")
}

func TestEveryCommandFindsTheStoredAccessKey(t *testing.T) {
	s := newOffsite(t, "directory")
	memory := s3test.StartMemory(t)
	key, _ := accesskey.FromEnvironment()
	key.ID, key.Secret = "stored", "hush"
	s.words["TARGET"] = memory.URL("site")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	s.configure("targets: ['TARGET']\nkey: none")
	require.Contains(t, s.run(1, "backup"), "no credentials")

	owner, err := os.Stat(s.data)
	require.NoError(t, err)
	_, err = accesskey.Store("site.yaml", s.words["TARGET"], key, owner)
	require.NoError(t, err)
	s.run(0, "backup")
	s.run(0, "watch --once B --from TARGET")
	t.Setenv("ZODBREPL_CONFIG", "")
	s.requireRecovered("-r TARGET --config site.yaml")
}
