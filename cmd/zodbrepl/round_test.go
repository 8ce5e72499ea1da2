package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/nodename"
)

// roundEntries are the commands that run the master's round, with the copies that each prunes.
var roundEntries = []struct {
	name, line string
	pruned     []string
}{
	{"backup", "backup", []string{"repo", "OLD", "WRITE"}},
	{"ship", "ship", []string{"OLD", "WRITE"}},
	{"the live backup", "backup --live --increment-every 50ms", []string{"repo", "OLD", "WRITE"}},
	{"repozo", "repozo -BQzFk -f a/Data.fs -r repo --blobs a/blobs", []string{"repo"}},
}

// newWithUpkeepDue returns a site with three chains in each copy, of which two have expired. All audits are due.
func newWithUpkeepDue(t *testing.T) *gappy {
	s := newGappy(t, "directory", "keep-last: 9")
	s.days("FFF")
	s.policy = "keep-last: 1\nprune: true\nprune-targets: true"
	s.use("OLD", "WRITE")
	s.wait(24)
	t.Setenv(nodename.Variable, s.node) // repozo reads no configuration
	return s
}

// runRound runs a command with a hook for its crash points. It stops a live backup when isDone reports true.
func (s *gappy) runRound(line string, at func(point string), isDone func() bool) {
	s.t.Helper()
	ctx, stop := context.WithCancel(crashpoint.With(s.t.Context(), at))
	defer stop()
	ended := make(chan int, 1)
	var printed output
	args := strings.Fields(s.expand("zodbrepl " + line))
	go func() { ended <- runUntil(ctx, args, io.Discard, &printed) }()

	if strings.Contains(line, "--live") {
		until(s.t, "the upkeep", func() bool { return len(ended) > 0 || isDone() })
		stop()
	}
	code := <-ended
	require.Zero(s.t, code, printed.String())
}

// arePruned reports whether each of some copies has only one full backup.
func (s *gappy) arePruned(copies ...string) bool {
	return !slices.ContainsFunc(copies, func(where string) bool {
		fulls, _ := filepath.Glob(s.expand(where) + "/*.fsz")
		return len(fulls) != 1
	})
}

func TestEachEntryOfTheRoundAuditsACopyBeforeItPrunesIt(t *testing.T) {
	for _, entry := range roundEntries {
		t.Run(entry.name, func(t *testing.T) {
			s := newWithUpkeepDue(t)
			records := map[string]auditstate.Of{}
			tried := map[string]time.Time{}
			for _, where := range entry.pruned {
				records[where] = auditstate.Of{Repository: backend.Dir(site.Absolute("repo")),
					Copy: site.Absolute(s.expand(where))}
				tried[where] = records[where].Read(nodename.With(hostContext(t), s.node), auditstate.Present).Tried
				require.NotZero(t, tried[where], where)
			}

			ctx := nodename.With(hostContext(t), s.node)
			s.runRound(entry.line, func(point string) {
				for where, record := range records {
					fulls, _ := filepath.Glob(s.expand(where) + "/*.fsz")
					if point == "removing" && len(fulls) < 3 {
						assert.True(t, record.Read(ctx, auditstate.Present).Tried.After(tried[where]), where)
					}
				}
			}, func() bool { return s.arePruned(entry.pruned...) })
			require.True(t, s.arePruned(entry.pruned...))
		})
	}
}

func TestNoCopyIsPrunedWhileAnotherRunAuditsIt(t *testing.T) {
	for _, entry := range roundEntries {
		if !slices.Contains(entry.pruned, "OLD") {
			continue
		}
		t.Run(entry.name, func(t *testing.T) {
			s := newWithUpkeepDue(t)
			record := auditstate.Of{Repository: backend.Dir(site.Absolute("repo")), Copy: s.expand("OLD")}
			lock, err := record.Lock(nodename.With(hostContext(t), s.node), string(auditstate.Present))
			require.NoError(t, err)
			defer lock.Close()

			s.runRound(entry.line, func(string) {}, func() bool { return s.arePruned("WRITE") })
			require.True(t, s.arePruned("WRITE"))
			require.Contains(t, s.shape("OLD"), "FFF")

			require.NoError(t, lock.Close())
			s.runRound(entry.line, func(string) {}, func() bool { return s.arePruned("OLD") })
			require.True(t, s.arePruned("OLD"), "the prune is still due on that day")
		})
	}
}

func TestALongFillStopsNeitherTheIncrementsNorThePruneOfALiveBackup(t *testing.T) {
	s := newGappy(t, "directory", "keep-last: 99\nquarantine-age: 90d")
	s.missChains()
	s.policy += "\nprune: true"
	s.use("OLD", "WRITE")
	defer func(usual time.Duration) { auditor.Interval = usual }(auditor.Interval)
	auditor.Interval = 10 * time.Millisecond

	expired := "repo/quarantine-2023-01-02-03-04-05/2022-01-02-03-04-05.fsz"
	otherPrune, err := backend.LockFile(t.Context(), "repo/zodbrepl.prune.lock", "prune")
	require.NoError(t, err)
	defer otherPrune.Close()

	isFilling, release := make(chan bool, 9), make(chan bool)
	ctx, stop := context.WithCancel(crashpoint.With(t.Context(), func(point string) {
		if point == "gap noted" {
			isFilling <- true
			<-release
		}
	}))
	ended := make(chan int, 1)
	args := strings.Fields("zodbrepl backup --live --increment-every 50ms")
	go func() { ended <- runUntil(ctx, args, io.Discard, io.Discard) }()
	defer func() {
		stop()
		close(release)
		require.Zero(t, <-ended)
	}()
	until(t, "the fill", func() bool { return len(isFilling) > 0 })

	require.NoError(t, os.Mkdir(filepath.Dir(expired), 0o755))
	require.NoError(t, os.WriteFile(expired, []byte("x"), 0o644))
	require.NoError(t, os.Chtimes(expired, time.Time{}, time.Now().AddDate(-2, 0, 0)))
	require.NoError(t, otherPrune.Close())
	deltas := deltasIn(t, s.dir)
	s.upload(2, "during the fill")
	until(t, "the increment", func() bool { return deltasIn(t, s.dir) > deltas })
	until(t, "the prune", func() bool { return !app.IsPresent(expired) })
}

func TestALiveBackupFillsGapsOnlyAfterItsFirstShipmentToEachTarget(t *testing.T) {
	s := newGappy(t, "directory", "keep-last: 99")
	s.missChains()
	defer func(usual time.Duration) { auditor.Interval = usual }(auditor.Interval)
	auditor.Interval = 10 * time.Millisecond

	// Only OLD has the older chains. Its shipment waits until the other copies have had their audits.
	otherShipment, err := backend.LockFile(t.Context(), "repo/"+hints.ShipLock(s.expand("OLD")), "ship")
	require.NoError(t, err)
	defer otherShipment.Close()
	var turns, gaps atomic.Int32
	s.runRound("backup --live --increment-every 50ms", func(point string) {
		switch {
		case point == "turn taken" && turns.Add(1) == 2:
			time.AfterFunc(100*time.Millisecond, func() { otherShipment.Close() })
		case point == "gap noted":
			gaps.Add(1)
		}
	}, func() bool { return gaps.Load() > 0 })
	require.Positive(t, gaps.Load())
}
