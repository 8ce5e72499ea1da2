package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/restoretest"
)

func TestTheAuditRestoresTheEntryThatClosesAnEpoch(t *testing.T) {
	for name, beforeFailover := range map[string]func(s *offsite){
		"both targets are current": func(*offsite) {},
		"the backup was live": func(s *offsite) {
			s.upload(3, "third")
			for _, to := range []backend.Dir{"repo", "first", "second"} {
				restoretest.WriteJournal(s.t, "repo", s.data, s.blobs, to)
			}
		},
		"the second target lags": func(s *offsite) {
			s.upload(3, "third")
			s.run(0, "backup A -r repo --target first")
		},
		"the second target is ahead": func(s *offsite) {
			s.upload(3, "third")
			s.run(0, "backup A -r repo --target second")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			require.NoError(t, os.Mkdir("first", 0o750))
			require.NoError(t, os.Mkdir("second", 0o750))
			for range 2 {
				s.upload(2, "second")
				s.run(0, "backup A -r repo --target first --target second")
			}
			beforeFailover(s)
			s.run(0, "watch --once B --from first --node-name b")
			s.run(0, "promote B --from first --node-name b")
			require.NoError(t, os.Rename("repo", "a/repo"))
			require.NoError(t, os.Mkdir("repo", 0o750))
			s.data, s.blobs = "b/Data.fs", "b/blobs"
			s.configure(fmt.Sprintf("node-name: b\ntargets: ['%s', '%s']", site.Absolute("first"),
				site.Absolute("second")))
			s.run(0, "backup")

			days := time.Duration(0)
			heals := func(dir backend.Dir, harm func([]byte) []byte) {
				entries, _ := filepath.Glob(dir.Path("log/00001-??????????"))
				closing := entries[len(entries)-1]
				require.Contains(t, string(s.read(closing)), `"closed"`, dir)
				harmed := harm(s.read(closing))
				require.NoError(t, os.Remove(closing))
				require.NoError(t, os.WriteFile(closing, harmed, 0o640))

				days += 24 * time.Hour
				s.later(days)
				s.upload(4, "fourth")
				run([]string{"zodbrepl", "backup"}, t.Output(), t.Output()) // a shipment may meet the damage first
				require.Empty(t, finding.Open(t.Context(), "", dir).All(), dir)
				require.NotEqual(t, harmed, s.read(closing), dir)
				s.run(0, "backup")
				s.run(0, "verify -r "+string(dir))
			}
			for _, dir := range []backend.Dir{"second", "first"} {
				heals(dir, half)
			}
			if name == "the second target lags" {
				heals("second", withOtherHash)
				s.run(0, "backup --full")
				s.run(0, "prune -r second --keep-last 1")
				heals("second", half)
			}
			s.requireRecovered("-r second")
		})
	}
}

// withOtherHash changes a digit in the hash of the previous entry.
func withOtherHash(entry []byte) []byte {
	const key = `"sha256": "`
	digit := &entry[strings.Index(string(entry), key)+len(key)]
	if *digit == '0' {
		*digit = '1'
	} else {
		*digit = '0'
	}
	return entry
}

// newEmptiedAfterFailovers makes one failover for each list of commands, and then empties the target "second". That
// gets the earlier epochs without increments, so their closing entries have the number 1. requireRefilled lets three
// days pass.
func newEmptiedAfterFailovers(t *testing.T, backups ...string) (_ *diskSite, requireRefilled func()) {
	s := newDiskSite(t, "directory", "")
	require.NoError(t, os.Mkdir("first", 0o750))
	require.NoError(t, os.Mkdir("second", 0o750))
	s.upload(2, "second")
	s.run(0, "backup A -r repo --target first --target second")
	for i, backup := range backups {
		node := fmt.Sprint("node", i)
		s.data = node + "/Data.fs"
		s.blobs = node + "/blobs"
		require.NoError(t, os.MkdirAll(s.blobs, 0o750))
		own := fmt.Sprintf("--data %s --blobs %s --from first --node-name %s", s.data, s.blobs, node)
		s.run(0, "watch --once "+own)
		s.run(0, "promote "+own)
		s.swap("repo", "before "+node, node)
		s.configure(fmt.Sprintf("node-name: %s\ntargets: ['%s', '%s']", node, site.Absolute("first"),
			site.Absolute("second")))
		for command := range strings.SplitSeq(backup, "; ") {
			s.after(1, command)
		}
	}
	s.after(1, "backup --full")
	s.after(1, "backup")
	fulls := s.fulls("second")
	s.swap("second", "old", "new")

	return s, func() {
		for range 3 {
			s.after(1, "backup")
		}
		require.Equal(t, fulls, s.fulls("second"))
		require.Empty(t, finding.Open(t.Context(), "", backend.Dir("second")).All())
		for epoch := 1; epoch <= len(backups); epoch++ {
			entries, _ := filepath.Glob(fmt.Sprintf("second/log/%05d-??????????", epoch))
			require.Contains(t, string(s.read(entries[len(entries)-1])), `"closed"`, epoch)
		}
		s.run(0, "verify -r second")
		require.NotContains(t, s.run(0, "repair -r second --from first"), "log/")
		s.requireRecovered("-r second")
	}
}

// fullAfterPruned leaves an epoch whose first entry after the promotion is a full backup with the number 2.
const fullAfterPruned = "backup; backup --full; prune -r first --keep-last 1; prune -r second --keep-last 1"

func TestAnEmptiedTargetGetsTheIncrementsWhoseNamesItHasClosed(t *testing.T) {
	for name, backups := range map[string][]string{
		"a chain of one entry":         {"backup --full"},
		"a chain through three epochs": {"backup", "backup"},
		"a chain that ends in between": {"backup", "backup --full"},
		"a chain after a pruned one":   {fullAfterPruned, "backup"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a chain through three epochs" {
				testkit.Long(t, "each row takes seconds")
			}
			_, requireRefilled := newEmptiedAfterFailovers(t, backups...)
			requireRefilled()
		})
	}
}

func TestARefillClosesTheEpochsWhereverItWasStopped(t *testing.T) {
	testkit.Long(t, "each point needs two failovers")
	writes := []string{"target emptied", "file replaced", "file kept", "closing hole marked"}
	for name, first := range map[string]string{"a delta": "backup", "a full backup": fullAfterPruned} {
		for nth, isStopped := int32(1), true; isStopped; nth++ {
			isStopped = false
			t.Run(fmt.Sprint(name, "/", nth), func(t *testing.T) {
				s, requireRefilled := newEmptiedAfterFailovers(t, first, "backup")
				var points atomic.Int32
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				ctx = crashpoint.With(ctx, func(at string) {
					if slices.Contains(writes, at) && points.Add(1) == nth {
						stop()
					}
				})

				s.days++
				s.later(time.Duration(s.days) * 24 * time.Hour)
				runUntil(ctx, []string{"zodbrepl", "backup"}, t.Output(), t.Output())
				isStopped = ctx.Err() != nil
				require.True(t, isStopped || nth > 5, "the refill has too few points")
				requireRefilled()
			})
		}
	}
}
