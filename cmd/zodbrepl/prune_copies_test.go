package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
)

func TestAnEmptiedTargetGetsItsOldChainsBeforeTheyExpire(t *testing.T) {
	for _, refill := range []string{"backup", "ship"} {
		t.Run(refill, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['file://WRITE?keep-last=-1']\nkeep-last: 1")
			for i, line := range []string{"backup", "backup", "backup --full"} {
				s.upload(filestorage.OID(2+i), "more")
				s.run(0, line)
			}
			want := s.stored("fsz$")
			s.loseTarget()
			s.run(0, refill)
			require.Contains(t, s.run(0, "prune -v"), " all ")
			require.Equal(t, want, s.stored("fsz$"))
			s.run(0, "verify")
		})
	}
}

func TestAChainThatNoRoundHasSeenIsMissed(t *testing.T) {
	for _, loser := range []string{"repo", "target"} {
		t.Run(loser, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['file://WRITE?keep-last=2']\nkeep-last: 1")
			var busy []*backend.Lock
			for _, where := range []string{site.Absolute("repo"), s.dir} {
				lock, err := auditstate.Of{Repository: "repo", Copy: where}.Lock(hostContext(t),
					string(auditstate.Present))
				require.NoError(t, err)
				busy = append(busy, lock)
			}
			for i := range filestorage.OID(3) {
				s.upload(2+i, "more")
				s.run(0, "backup --full")
			}
			dir, prune := s.dir, "prune"
			if loser == "repo" {
				s.configure("targets: ['WRITE']\nkeep-last: 2") // the loser retains more
				dir, prune = "repo", "prune -r WRITE --keep-last 1"
			}
			s.run(0, "backup --full")
			for _, lock := range busy {
				lock.Close()
			}
			fulls, _ := filepath.Glob(dir + "/*.fsz")
			lost := fulls[2]
			files, _ := filepath.Glob(lost[:len(lost)-len("fsz")] + "*")
			entries, _ := filepath.Glob(dir + "/log/*")
			for _, name := range append(files, entries[len(entries)-2]) {
				require.NoError(t, os.Remove(name))
			}
			require.Contains(t, s.run(0, prune), "were restored")
			require.FileExists(t, lost)
			s.run(0, "verify")
		})
	}
}

func TestATargetThatIsBegunAnewMissesNoChain(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	for _, line := range []string{"backup", "backup --full", "backup --full", "prune --keep-last 1"} {
		s.run(0, line)
	}
	s.damage("/log/.*3$", func(b []byte) []byte { return b[1:] })
	out := s.run(0, "ship --anew")
	require.Contains(t, out, "is in quarantine")
	require.NotRegexp(t, "mount it|have vanished", out)
	s.run(0, "verify")
	s.run(0, "check")
}

func TestAPruneAfterABackupHealsTheTargetOfAnotherJob(t *testing.T) {
	s := newOffsite(t, "directory")
	require.NoError(t, os.Mkdir("share", 0o750))
	s.run(0, "backup A -r repo --target share")
	s.run(0, "ship -r repo --target WRITE")
	s.damage("fsz$", flipLast)
	s.upload(2, "more")
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	require.Contains(t, s.run(0, "backup A -r repo --target share --full --prune"), "were restored")
	s.run(0, "verify -r WRITE")
}

func TestNothingExpiresThatAnUnmountedTargetIsMissing(t *testing.T) {
	for _, ship := range []string{"ship", "ship --all"} {
		t.Run(ship, func(t *testing.T) { requireNoExpiryWhileUnmounted(t, ship) })
	}
}

func requireNoExpiryWhileUnmounted(t *testing.T, ship string) {
	s := newDiskSite(t, "directory", "targets: ['file://TARGET?keep-last=-1']\nkeep-last: 1")
	s.mount(s.dir)
	s.run(0, "backup A -r repo")
	s.run(0, ship)
	s.stop()
	s.swap(s.dir, "disk", "below")
	for _, backup := range []string{"backup", "backup --full"} {
		s.upload(2, backup)
		s.requireRefused(1, backup)
		s.requireRefused(1, ship)
	}
	require.Contains(t, s.run(0, "prune"), "is not mounted")

	s.swap(s.dir, "below", "disk")
	s.mount(s.dir)
	s.run(0, "ship")
	require.Len(t, s.stored("fsz$"), 3)
	require.Contains(t, s.run(0, "prune -v"), " all ")
	s.run(0, "check")
}

func TestAPruneWithAPathKnowsThePoliciesOfTheOtherCopies(t *testing.T) {
	t.Run("a target that is down", func(t *testing.T) {
		s := newNightly(t, "directory", "targets: ['WRITE']")
		s.nights(1, 1, "backup --full")
		require.NoError(t, os.Rename(s.dir, "away"))
		for day := range 3 {
			s.later(time.Duration(2+day) * 24 * time.Hour)
			s.run(1, "backup --full --prune=false")
		}
		retained := s.chains("repo")[2:]

		s.run(0, "prune -r repo --keep-last 1")
		require.Equal(t, retained, s.chains("repo"))

		require.NoError(t, os.Rename("away", s.dir))
		s.run(0, "ship")
		s.run(0, "prune -r repo --keep-last 1")
		require.Len(t, s.chains("repo"), 1)
		require.FileExists(t, filepath.Join(s.dir, filepath.Base(retained[0])))
	})

	t.Run("a repository that was lost", func(t *testing.T) {
		s := newNightly(t, "directory", "targets: ['WRITE']")
		s.nights(2, 1, "backup --full")
		require.NoError(t, os.RemoveAll("repo"))
		require.NoError(t, os.Mkdir("repo", 0o750))
		s.run(0, "backup A -r repo --target WRITE --config /dev/null")
		require.Len(t, s.chains("repo"), 1)
		retained := s.chains(s.dir)[1:]
		require.Len(t, retained, 2)

		s.run(0, "prune -r WRITE --keep-last 1")
		require.Equal(t, retained, s.chains(s.dir))
	})
}
