package restore_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/testkit"
)

// A master returns to a snapshot of its whole host, and nobody notices: it goes on with commits, packs, backups and
// live backups. Whether those succeed or refuse, the target keeps each commit that the master has lost.
// The simulated years have the steps that follow, but no journals.
func TestAnyReturnToASnapshotKeepsTheLostCommits(t *testing.T) {
	test := t
	testkit.Check(t, 30, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "site")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		s := newSite(t, dir, rapid.Uint64().Draw(t, "seed"), "a", "b")
		defer s.close()
		s.test = test
		s.begin()

		a, b := s.hosts[0], s.hosts[1]
		steps := s.stepsOfAMaster(a, b)
		work := func(among ...string) {
			for _, name := range rapid.SliceOfN(rapid.SampledFrom(among), 1, 3).Draw(t, "steps") {
				steps[name]()
			}
		}
		all := slices.Sorted(maps.Keys(steps))

		work("commit", "pack", "pack, and remove Data.fs.old")
		steps["backup"]()
		snapshot, had := s.takeSnapshot(a), s.tids(a.data)
		work(append(all, "live", "live", "live")...)
		steps["watch"]()
		inTarget, onStandby := s.inRepository(b), s.besideData(b)

		s.revert(a, snapshot)
		packs := s.outcomes["a pack"]
		work(all...)
		steps["live"]()
		steps["watch"]()
		s.requireKept(inTarget, had, s.inRepository(b), "the target")
		if s.outcomes["a pack"] == packs { // a standby cannot see which commits a later pack has removed
			s.requireKept(onStandby, had, s.besideData(b), "the standby")
		}
	})
}

// stepsOfAMaster returns what a master and its standby do without a person. Each may be refused.
func (s *site) stepsOfAMaster(master, standby *siteHost) map[string]func() {
	pack := func() {
		s.commit(master)
		s.pack(master)
		s.outcomes["a pack"]++
	}
	return map[string]func(){
		"commit": func() { s.commit(master) },
		"pack":   pack,
		"pack, and remove Data.fs.old": func() {
			pack()
			require.NoError(s.t, os.RemoveAll(master.data+".old"))
		},
		"backup": func() {
			if _, err := s.backup(master); err == nil {
				s.tryShip(master, standby, 0)
			}
		},
		"live": func() {
			s.whileLive(master, func(l *liveRun) {
				l.commit()
				l.pass(2 * livePoll)
			})
		},
		"watch": func() { _, _ = s.watch(standby) },
	}
}

// hostSnapshot has the content of each file of a host, by its path.
type hostSnapshot map[string][]byte

func (s *site) takeSnapshot(h *siteHost) hostSnapshot {
	files := hostSnapshot{}
	require.NoError(s.t, filepath.WalkDir(filepath.Dir(h.data), func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[path], err = os.ReadFile(path)
		}
		return err
	}))
	return files
}

// revert restarts a master from a snapshot. A file that is still there keeps its inode, as on a virtual disk.
func (s *site) revert(h *siteHost, to hostSnapshot) {
	s.stopZEO(h)
	now := s.takeSnapshot(h)
	for path := range now {
		if _, isKept := to[path]; !isKept {
			require.NoError(s.t, os.Remove(path))
		}
	}
	for path, content := range to {
		if was, isThere := now[path]; !isThere || !slices.Equal(was, content) {
			require.NoError(s.t, os.MkdirAll(filepath.Dir(path), 0o755))
			require.NoError(s.t, os.WriteFile(path, content, 0o644))
		}
	}
	s.startZEO(h)
}

// inRepository returns the transactions in the increments and journals of a host, also those in quarantine.
func (s *site) inRepository(h *siteHost) map[filestorage.TID]bool {
	tids := s.stored(h)
	maps.Copy(tids, s.journaled(h, ""))
	maps.Copy(tids, s.journaled(h, "*.quarantine"))
	return tids
}

// besideData returns the transactions in a host's Data.fs, and in what was saved from it.
func (s *site) besideData(h *siteHost) map[filestorage.TID]bool {
	tids := s.tids(h.data)
	for _, path := range s.saved(h) {
		maps.Copy(tids, s.tids(path))
	}
	return tids
}

// requireKept: a copy still has each transaction that it had, unless the master has it too, and so may have packed it.
func (s *site) requireKept(had, ofMaster, has map[filestorage.TID]bool, what string) {
	for _, tid := range slices.Sorted(maps.Keys(had)) {
		require.True(s.t, has[tid] || ofMaster[tid], "%s has dropped %s, which no pack has removed", what, tid)
	}
}
