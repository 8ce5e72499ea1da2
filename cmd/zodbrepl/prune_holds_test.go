package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/testing/testkit"
)

// nightly is a site that begins a chain each night, and keeps the last two.
type nightly struct {
	*offsite
	day int
}

func newNightly(t *testing.T, kind, settings string) *nightly {
	s := &nightly{offsite: newOffsite(t, kind)}
	s.configure("keep-last: 2\nprune: true\nprune-targets: true\nmax-age: 1000d\nmax-lag: 1000d\n" + settings)
	return s
}

// nights runs a command after a commit, every so many days.
func (s *nightly) nights(count, apart int, line string) {
	s.t.Helper()
	for range count {
		s.day += apart
		s.later(time.Duration(s.day) * 24 * time.Hour)
		s.upload(filestorage.OID(2+s.day), "more")
		s.run(0, line)
	}
}

func (s *nightly) chains(dir string) []string {
	fulls, err := filepath.Glob(dir + "/*.fsz")
	require.NoError(s.t, err)
	return fulls
}

type shownHold struct {
	Kind       string `json:"hold_kind"`
	Repository string
	Count      int       `json:"chain_count"`
	Bytes      int64     `json:"stored_bytes"`
	Since      time.Time `json:"held_since"`
}

func (s *nightly) holds() []shownHold {
	var status struct{ Holds []shownHold }
	require.NoError(s.t, json.Unmarshal([]byte(s.run(0, "status --json")), &status))
	return status.Holds
}

func TestAHoldIsShownWarnedOfAndEnded(t *testing.T) {
	for _, kind := range testkit.Size([]string{"directory"}, []string{"directory", "encrypted bucket"}) {
		t.Run(kind, func(t *testing.T) {
			s := newNightly(t, kind, "targets: ['WRITE']")
			s.nights(1, 1, "backup --full --name launch")
			s.run(0, "watch B --from READ --once --node-name b")
			s.nights(2, 1, "backup --full")
			require.Empty(t, s.holds(), "a name is no hold")

			s.nights(1, 1, "backup --full")
			held := s.holds()
			require.Len(t, held, 1)
			require.Equal(t, []any{"lag", 1}, []any{held[0].Kind, held[0].Count})
			require.Positive(t, held[0].Bytes)
			require.Regexp(t, `hold +\S+: 1 expired chain \(.*B, and blobs\) kept for .*standby b:.*\nto end it`,
				s.run(0, "status"))
			s.nights(1, 6, "backup --full")
			s.run(0, "verify")
			s.run(0, "check")

			s.nights(1, 1, "backup --full")
			require.Regexp(t, `3 expired chains .* kept for 7 days(.|\n)*--ignore-standbys`, s.run(1, "check"))
			s.run(0, "check --textfile out/check.prom")
			require.Regexp(t, `zodbrepl_copy_held_bytes{.*kind="lag"} [1-9]`, string(s.read("out/check.prom")))
			require.Equal(t, held[0].Since, s.holds()[0].Since)

			s.run(0, "watch B --from READ --once --node-name b")
			s.nights(1, 1, "backup")
			require.Empty(t, s.holds())
			require.Empty(t, s.stored("held$"))
			s.run(0, "check")
		})
	}
}

func TestDamageInTheDatabaseHoldsNoChainThatBeganAfterIt(t *testing.T) {
	for _, pruning := range []string{"backup --full", "repozo -BFzk -f a/Data.fs --blobs a/blobs -r repo"} {
		t.Run(pruning[:6], func(t *testing.T) {
			s := newNightly(t, "directory", "targets: ['WRITE']")
			s.nights(2, 2, "backup --full")
			before := s.chains("repo")
			damage := finding.New(finding.DamagedObjects, finding.Broad, s.data, errors.New("it is damaged"))
			require.NoError(t, finding.Open(hostContext(t), s.data, nil).Add(hostContext(t), damage))
			s.nights(4, 2, pruning)
			require.Subset(t, s.chains("repo"), before)
			require.LessOrEqual(t, len(s.chains("repo")), 4)
			require.Equal(t, []any{"damage", 2}, []any{s.holds()[0].Kind, s.holds()[0].Count})
		})
	}
}

func TestATargetIsToldOfLaterDamage(t *testing.T) {
	s := newNightly(t, "directory", "")
	for _, kind := range []finding.Kind{finding.DamagedObjects, finding.DamagedData} {
		s.nights(2, 2, "backup --full --target WRITE --prune-targets=false")
		damage := finding.New(kind, finding.Thorough, s.data, errors.New("it is damaged"))
		require.NoError(t, finding.Open(hostContext(t), s.data, nil).Add(hostContext(t), damage))
		s.run(0, "ship --target WRITE --prune-targets=false")
	}
	require.NoError(t, os.Rename("a", "on another host"))
	t.Setenv("ZODBREPL_CONFIG", "")
	s.run(0, "prune -r WRITE --keep-last 1")
	require.Len(t, s.chains(s.dir), 4)
}

func TestARetiredTargetHoldsFewChainsAndNotForEver(t *testing.T) {
	for name, report := range map[string]string{
		"found by this release": "",
		"found by 1.0":          `{"format":1,"finding_kind":"damaged-target","subject":"the target /old","epoch":1}`,
	} {
		t.Run(name, func(t *testing.T) {
			s := newNightly(t, "directory", "")
			s.nights(2, 2, "backup --full --target WRITE")
			before, want := s.chains("repo"), 1
			if report != "" {
				want = 3 // also the chain of the night that first reads the report
				require.NoError(t, backend.WriteFile(t.Context(), backend.Dir("repo"),
					"findings/target-0123456789abcdef.damage", []byte(report)))
			} else {
				s.damage(`\.fsz$`, flipLast)
				require.NoError(t, os.WriteFile(s.dir+"/damaged", nil, 0o600)) // so it cannot be healed
				s.run(4, "verify -r WRITE")
				s.run(4, "ship --target WRITE --prune-targets=false")
			}
			require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Mkdir("new", 0o750)))
			s.configure("keep-last: 2\nprune: true\nprune-targets: true\nmax-age: 1000d\ntargets: [new]")

			s.nights(6, 2, "backup --full")
			require.Len(t, s.chains("repo"), 2+want)
			require.Contains(t, s.chains("repo"), before[0])
			s.run(0, "verify")
			require.Contains(t, s.run(1, "check"), "has lost files")

			s.nights(1, 25, "backup --full")
			require.Len(t, s.chains("repo"), 2)
			require.Len(t, s.chains("new"), 2)
			s.run(0, "verify")
			s.run(0, "check")
			require.Empty(t, filesBelow(t, "repo/findings"))
		})
	}
}

func TestTheReportOnATargetThatIsDownDoesNotLapse(t *testing.T) {
	s := newNightly(t, "directory", "")
	s.nights(2, 1, "backup --full --target WRITE")
	oldest := s.chains("repo")[0]
	s.damage(`\.fsz$`, flipLast)
	require.NoError(t, os.WriteFile(s.dir+"/damaged", nil, 0o600))
	s.run(4, "verify -r WRITE")
	s.run(4, "ship --target WRITE --prune-targets=false")
	require.NoError(t, os.RemoveAll(s.dir))
	for range 3 {
		s.nights(1, 20, "backup --full")
		s.run(1, "ship --target WRITE")
	}
	require.FileExists(t, oldest)
}

func TestAChainThatEveryCopyHasLostEndsWhenItExpires(t *testing.T) {
	for name, lost := range map[string]string{"all files": "*", "the full backup": "fsz", "the blob list": "blobs"} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newNightly(t, "directory", "targets: ['WRITE']")
			s.nights(1, 1, "backup --full")
			s.nights(1, 1, "backup --prune=false --prune-targets=false")
			s.nights(1, 1, "backup --full --prune=false --prune-targets=false")
			for _, dir := range []string{"repo", s.dir} {
				full := s.chains(dir)[0]
				files, _ := filepath.Glob(full[:len(full)-len("fsz")] + lost)
				for _, file := range files {
					require.NoError(t, os.Remove(file))
				}
			}
			s.nights(1, 1, "backup --prune=false --prune-targets=false")
			s.run(2, "check")

			s.nights(3, 1, "backup --full")
			s.run(0, "check")
			require.Len(t, s.chains("repo"), 2)
			require.Len(t, s.chains(s.dir), 2)
			s.run(0, "verify")
		})
	}
}

func TestATargetThatIsDownStopsNoDailyPrune(t *testing.T) {
	for line, want := range map[string]struct{ chains, holds int }{
		"backup --full":                       {2, 0},
		"backup --full --prune-targets=false": {3, 1}, // it may keep all that it does not have yet
	} {
		t.Run(line, func(t *testing.T) {
			s := newNightly(t, "directory", "targets: ['WRITE']")
			s.nights(2, 1, line)
			require.NoError(t, os.RemoveAll(s.dir))
			for day := range 3 {
				s.later(time.Duration(3+day) * 24 * time.Hour)
				s.run(1, line)
			}
			require.Len(t, s.chains("repo"), want.chains)
			require.Len(t, s.holds(), want.holds)
		})
	}
}

func TestADailyPruneContinuesWhenTheAuditHasHealedWhatItFound(t *testing.T) {
	s := newNightly(t, "directory", "targets: ['WRITE']")
	s.nights(2, 1, "backup --full")
	s.dir = "repo"
	s.damage(s.chains("repo")[1], flipLast)
	s.nights(1, 1, "backup --full")
	require.Len(t, s.chains("repo"), 2)
	s.run(0, "check")
}

func TestATargetThatWasOnlyOnceGivenHoldsNoChain(t *testing.T) {
	s := newNightly(t, "directory", "")
	s.nights(1, 1, "backup")
	s.run(0, "ship --target WRITE")
	s.nights(5, 2, "backup --full")
	require.Len(t, s.chains("repo"), 2)
}
