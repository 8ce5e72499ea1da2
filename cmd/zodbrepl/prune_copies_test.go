package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/health/auditstate"
)

func TestAnEmptiedTargetGetsItsOldChainsBeforeTheyExpire(t *testing.T) {
	for _, refill := range []string{"backup", "ship"} {
		t.Run(refill, func(t *testing.T) {
			s := newOffsite(t, "directory")
			require.NoError(t, os.Mkdir("share", 0o750))
			s.configure("targets: ['WRITE', share]\nkeep-last: 1")
			for i, line := range []string{"backup", "backup", "backup --full"} {
				s.upload(filestorage.OID(2+i), "more")
				s.run(0, line)
			}
			want := s.stored("fsz$")
			onAnotherHost := func() string {
				defer t.Setenv("ZODBREPL_CONFIG", os.Getenv("ZODBREPL_CONFIG"))
				s.run(0, "backup")
				t.Setenv("ZODBREPL_CONFIG", "")
				return s.run(0, "prune -v -r share --keep-last 1")
			}
			require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o750)))
			s.run(0, refill)
			require.Contains(t, onAnotherHost(), "unrepaired damaged-elsewhere")
			require.Contains(t, s.run(0, "prune -v"), "unrepaired damaged-target")
			require.Len(t, s.stored("fsz$"), 1, "it may be a mount point")

			reports, _ := filepath.Glob("repo/findings/*.damage") // as if the audit had been killed
			require.NoError(t, os.Rename(reports[0], "aside"))
			record := regexp.MustCompile(`rm (\S+healed)`).FindStringSubmatch(s.run(0, "prune"))
			require.NotNil(t, record)
			require.Regexp(t, regexp.QuoteMeta(record[0])+`\n.*zodbrepl ship`, s.run(0, "status"))
			require.NoError(t, errors.Join(os.Rename("aside", reports[0]), os.Remove(record[1])))
			require.Contains(t, onAnotherHost(), "unrepaired damaged-elsewhere")
			s.run(0, "verify")
			require.Equal(t, want, s.stored("fsz$"))
			require.Contains(t, s.run(0, "prune -v"), " all ")
			require.Contains(t, onAnotherHost(), " all ")
			s.run(0, "verify")
			s.run(0, "check")
		})
	}
}

func TestAChainThatNoRoundHasSeenIsMissed(t *testing.T) {
	for _, loser := range []string{"repo", "target"} {
		t.Run(loser, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("targets: ['WRITE']\nkeep-last: 1")
			var busy []*backend.Lock
			for _, where := range []string{site.Absolute("repo"), s.dir} {
				lock, err := auditstate.Of{Repository: "repo", Copy: where}.Lock(t.Context(),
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
	s.run(0, "backup A -r repo --ship share")
	s.run(0, "ship -r repo --to WRITE")
	s.damage("fsz$", flipLast)
	s.upload(2, "more")
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	require.Contains(t, s.run(0, "backup A -r repo --ship share --full --prune"), "were restored")
	s.run(0, "verify -r WRITE")
}

func TestNothingExpiresThatOnlyAnEmptyMountPointHasReceived(t *testing.T) {
	for _, ship := range []string{"ship", "ship --all"} {
		t.Run(ship, func(t *testing.T) { requireNoExpiryWhileUnmounted(t, ship) })
	}
}

func requireNoExpiryWhileUnmounted(t *testing.T, ship string) {
	s := newOffsite(t, "directory")
	s.configure("targets: [TARGET]\nkeep-last: 1")
	s.run(0, "backup A -r repo")
	s.run(0, ship)
	require.NoError(t, errors.Join(os.Rename(s.dir, "unmounted"), os.Mkdir(s.dir, 0o750)))
	s.upload(2, "more")
	s.run(0, "backup A -r repo")
	s.run(0, ship)
	s.run(0, "backup A -r repo --full")
	s.run(0, ship)
	want := s.stored("fsz$")
	require.Contains(t, s.run(0, "prune"), "was empty")

	require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Rename("unmounted", s.dir)))
	s.run(0, "ship")
	s.acceptLoss("check", "was empty")
	require.Equal(t, want, s.stored("fsz$"))
	require.Contains(t, s.run(0, "prune -v"), " all ")
	s.run(0, "check")
}
