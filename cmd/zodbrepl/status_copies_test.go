package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/restore/monitor"
)

func (s *offsite) statusJSON(options string) (status monitor.Status) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal([]byte(s.run(0, "status --json "+options)), &status))
	return status
}

// chainCounts returns the number of chains in each repository, -1 if it is unknown.
func (s *offsite) chainCounts(options string) (counts []int) {
	s.t.Helper()
	for _, c := range s.statusJSON(options).Copies {
		require.Equal(s.t, c.Chains == nil || *c.Chains == 0, c.Oldest.IsZero())
		if c.Chains != nil {
			counts = append(counts, *c.Chains)
		} else if !c.Standby {
			counts = append(counts, -1)
		}
	}
	return counts
}

// addChains makes a full backup and a delta, and lets some days pass, several times.
func (s *meteredSite) addChains(count, days int) {
	for range count {
		s.run(0, "backup --full")
		s.addBlobs(1)
		s.run(0, "backup")
		s.waitDays(days)
	}
}

func (s *meteredSite) waitDays(days int) { s.wait(time.Duration(days) * 24 * time.Hour) }

// newUnlockedSite has the directory TARGET, and an encrypted bucket without locks.
func newUnlockedSite(t *testing.T) *meteredSite {
	s := newMeteredSite(t)
	require.NoError(t, os.Rename("keys/writer.key", "writer.key")) // beside recovery.key it would cause a note
	s.words["WRITE"] = s.memory.URL("site", "key="+site.Absolute("writer.key"))
	s.words["READ"] = s.memory.URL("site", "key="+site.Absolute("keys/recovery.key"))
	s.configure("")
	require.NoError(t, os.WriteFile("other.yaml", nil, 0o600))
	return s
}

func TestStatusShowsHowFarBackEachCopyReaches(t *testing.T) {
	s := newUnlockedSite(t)
	s.addChains(1, 1)
	s.configure("targets: ['WRITE']")
	s.addChains(2, 1)
	s.configure("targets: ['WRITE', 'TARGET']")
	require.Equal(t, []int{3, 2, 0}, s.chainCounts(""))
	s.run(0, "backup")
	require.Equal(t, []int{3, 2, 1}, s.chainCounts(""))
	require.Equal(t, []int{2}, s.chainCounts("-r READ"))
	require.Regexp(t, `(?s)^OK .*repo: is up to date\n.* reaches back to .*, in 3 chains\n`+
		`.*does not have 1 older chain .*does not have 2 older chains .*zodbrepl ship --all`, s.run(0, "status"))

	s.configure("targets: ['WRITE', 'TARGET']\nkeep-daily: 2\nprune-targets: true")
	notes := s.statusJSON("").Notes
	require.Len(t, notes, 1, "the oldest chain has expired")
	require.Contains(t, notes[0].Message, "1 older chain ")

	s.run(0, "prune -r READ --keep-last 1 --config other.yaml --node-name other")
	require.Equal(t, []int{3, 1, 1}, s.chainCounts(""), "in spite of the cached listings")
	require.Equal(t, notes, s.statusJSON("").Notes, "what the bucket has pruned is not sent again")

	s.configure("targets: ['WRITE', 'TARGET']")
	s.run(0, "ship --all")
	require.Empty(t, s.statusJSON("").Notes)

	fulls, _ := filepath.Glob("repo/*.fsz")
	require.NoError(t, os.Remove(fulls[0]))
	require.NoError(t, os.RemoveAll(s.dir))
	records, _ := filepath.Glob("repo/hints/*.present")
	for _, record := range records {
		require.NoError(t, os.Remove(record))
	}
	require.Equal(t, []int{2, -1, -1}, s.chainCounts(""))
	require.Contains(t, s.run(0, "status"), "how far back it reaches is not known")
}

func TestTheStepOfANoteSendsTheOlderChains(t *testing.T) {
	for old, added := range map[string]string{"TARGET": "WRITE", "WRITE": "TARGET"} {
		t.Run("to "+added, func(t *testing.T) {
			const policy = "']\nprune: true\nkeep-last: 1"
			s := newUnlockedSite(t)
			s.configure("targets: ['" + old + policy)
			s.addChains(3, 1)
			s.configure("targets: ['" + old + "', '" + added + policy)
			s.run(0, "backup")
			require.Equal(t, []int{1, 3, 1}, s.chainCounts(""))

			_, step, _ := strings.Cut(s.statusJSON("").Notes[0].Remedy.String(), "zodbrepl ")
			step, _, _ = strings.Cut(step, "\n")
			s.run(0, strings.Replace(step, "RECOVERY.KEY", "keys/recovery.key", 1))
			require.Equal(t, []int{1, 3, 3}, s.chainCounts(""))
			require.Empty(t, s.statusJSON("").Notes)
		})
	}
}

func TestTheReachOfABucketCostsNoRequest(t *testing.T) {
	s := newUnlockedSite(t)
	s.configure("targets: ['WRITE']\nprune: true\nkeep-last: 1")
	s.addChains(3, 1)
	require.Equal(t, []int{1, 3}, s.chainCounts(""))
	require.Equal(t, s.measure("check"), s.measure("status"))
	s.wait(time.Hour)
	hourly := s.measure("check")
	s.wait(time.Hour)
	require.Equal(t, hourly, s.measure("status"))
}

func TestTheOldestRecoveryPointIsTheFirstThatRecovers(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		require.NoError(t, os.WriteFile(s.data, s.read(filepath.Join(sources, "fixtures/data/packed.fs")), 0o640))
		s.run(0, "backup -f a/Data.fs --no-blobs -r repo --target WRITE")
		oldest := s.statusJSON("-r repo --target WRITE").Copies[1].Oldest
		at := func(d time.Duration) string {
			return "recover -r READ -o out/Data.fs --at " + oldest.Add(d).Format(time.RFC3339Nano)
		}
		s.fails(at(-time.Microsecond))
		s.run(0, at(0))
	}, "directory", "encrypted sftp")
}

func TestANewOrMovedCopyRaisesNoAlarmUntilItIsOverdue(t *testing.T) {
	const limits = "\nmax-audit-age: 3d\nmax-copy-verify-age: 30d"
	for name, change := range map[string]func(*meteredSite){
		"a new target with old chains": func(s *meteredSite) {
			s.configure("targets: ['TARGET', 'WRITE']" + limits)
			s.run(0, "ship --all")
		},
		"a moved target": func(s *meteredSite) {
			require.NoError(s.t, os.Rename(s.dir, s.dir+".moved"))
			s.configure("targets: ['TARGET.moved']" + limits)
		},
		"a moved repository": func(s *meteredSite) {
			require.NoError(s.t, os.Rename("repo", "moved"))
			s.replaceFirst("site.yaml", "/repo\n", "/moved\n")
		},
		"a new server": func(s *meteredSite) {
			require.NoError(s.t, os.RemoveAll("repo"))
			require.NoError(s.t, os.Remove("a/Data.fs.zodbrepl-copies"))
			require.NoError(s.t, os.Mkdir("repo", 0o750))
			s.configure("node-name: new\ntargets: ['TARGET']" + limits)
			s.run(0, "backup --adopt")
		},
	} {
		t.Run(name, func(t *testing.T) {
			const strict = "check --max-drill-age 30d --max-verify-age 30d"
			s := newUnlockedSite(t)
			s.configure("targets: ['TARGET']" + limits)
			s.addChains(1, 365)
			s.addChains(1, 0)
			s.run(0, "verify")
			s.run(0, "drill --scratch out")

			change(s)
			s.run(0, strict)
			s.waitDays(4)
			require.Contains(t, s.run(1, "check"), "has not been found complete")
			s.waitDays(25)
			s.run(0, "backup")
			s.run(0, "check")

			s.waitDays(2)
			out := s.run(2, strict)
			require.Contains(t, out, "no drill has succeeded")
			for _, c := range s.statusJSON("").Copies {
				require.Contains(t, out, c.Where+" has not been verified")
			}
		})
	}
}

func TestDisksThatTakeTurnsDoNotStayNew(t *testing.T) {
	s := newUnlockedSite(t)
	s.configure("targets: ['TARGET']\nmax-copy-verify-age: 30d")
	require.NoError(t, os.Mkdir(s.dir+".away", 0o750))
	for range 3 {
		s.addChains(1, 11)
		require.NoError(t, os.Rename(s.dir, s.dir+".out"))
		require.NoError(t, os.Rename(s.dir+".away", s.dir))
		require.NoError(t, os.Rename(s.dir+".out", s.dir+".away"))
	}
	s.run(0, "backup")
	require.Contains(t, s.run(1, "check"), s.dir+" has not been verified")
}

func TestStatusNotesACopyThatNobodyPrunes(t *testing.T) {
	s := newUnlockedSite(t)
	noted := func(policy string) int {
		s.configure("targets: ['WRITE', 'TARGET']\n" + policy)
		return len(s.statusJSON("").Notes)
	}
	s.configure("targets: ['WRITE', 'TARGET']")
	s.addChains(3, 1)
	require.Zero(t, noted("keep-last: 1"), "a weekly job may yet run")
	s.waitDays(9)
	require.Zero(t, noted("keep-last: -1"))
	require.Equal(t, 2, noted(""), "another host may have a policy for the bucket")
	require.Equal(t, 3, noted("keep-last: 1"))
	require.Contains(t, s.run(0, "status"), "repo is never pruned: 2 chains expired")
	s.run(0, "check --max-audit-age 0d") // no backup has run

	s.run(0, "prune -r TARGET --keep-last 100 --config other.yaml")
	s.run(0, "prune -r READ --keep-daily 2 --config other.yaml")
	require.Equal(t, 1, noted("keep-last: 1"), "other hosts prune the targets, with longer policies")
	s.run(0, "prune --keep-daily 2")
	require.Zero(t, noted("keep-last: 1"))
	s.waitDays(40)
	require.Contains(t, s.run(0, "status"), "repo is no longer pruned")
}

func TestStatusNotesTheRepositoryOfAFormerMaster(t *testing.T) {
	for name, hasCron := range map[string]bool{"backup has pruned it": false, "cron prunes it": true} {
		t.Run(name, func(t *testing.T) {
			const onB = " B --node-name b --config other.yaml"
			s := newUnlockedSite(t)
			s.configure("targets: ['TARGET']\nfrom: TARGET\nprune: true\nkeep-daily: 7")
			s.waitDays(-4) // a promotion takes its time from the real clock
			s.addChains(2, 1)
			if hasCron {
				s.run(0, "prune")
			}
			s.waitDays(2)
			s.run(0, "watch --once --from TARGET"+onB)
			s.run(0, "promote"+onB)
			s.run(0, "backup -r b/repo --target TARGET"+onB)
			s.run(0, "rejoin")
			s.run(0, "watch --once")
			require.Equal(t, s.chainCounts("-r TARGET"), s.chainCounts(""))

			if !hasCron {
				require.Contains(t, s.run(0, "status"), "repo is never pruned: this host is a standby")
				_, step, _ := strings.Cut(s.statusJSON("").Notes[0].Remedy.String(), ": zodbrepl ")
				s.wait(time.Minute)
				s.run(0, step)
				require.Equal(t, []int{1}, s.chainCounts("-r repo"), step)
			}
			require.Empty(t, s.statusJSON("").Notes)
		})
	}
}
