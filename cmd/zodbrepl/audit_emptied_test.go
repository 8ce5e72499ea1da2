package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// newSiteWithTwoChains has a target that retains less than the repository.
func newSiteWithTwoChains(t *testing.T, kind string) *offsite {
	s := newOffsite(t, kind)
	s.configure("targets: ['WRITE']\nkeep-last: 9")
	for i, line := range []string{"backup", "backup --full", "backup", "backup"} {
		s.upload(filestorage.OID(2+i), "more")
		s.run(0, line)
	}
	return s
}

// removeOwn removes the files of the repository that match a regular expression.
func (s *offsite) removeOwn(pattern string) {
	for _, name := range (&offsite{blobSite: s.blobSite, dir: "repo"}).stored(pattern) {
		require.NoError(s.t, os.Remove(name))
	}
}

func (s *offsite) acceptEmptied(check string) {
	s.t.Helper()
	said := s.run(1, check)
	require.Contains(s.t, said, "repo had lost its backups")
	require.NoError(s.t, os.Remove(regexp.MustCompile(`rm (\S+healed)`).FindStringSubmatch(said)[1]))
}

func TestAnEmptiedRepositoryIsAWarningAndNothingExpires(t *testing.T) {
	for name, c := range map[string]struct {
		kind  string
		empty func(*offsite)
	}{
		"a new disk":          {"directory", (*offsite).loseRepository},
		"an encrypted target": {"encrypted directory", (*offsite).loseRepository},
		"every file":          {"directory", func(s *offsite) { s.removeOwn(".") }},
		"all but the records": {"directory", func(s *offsite) { s.removeOwn(`repo/(log/|2)`) }},
		"the log and the last delta": {"directory", func(s *offsite) {
			s.removeOwn(`repo/log/|` + filepath.Base(s.stored(`deltafsz$`)[1]))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSiteWithTwoChains(t, c.kind)
			c.empty(s)
			s.upload(9, "later")
			s.run(0, "backup")
			s.run(0, "prune -r WRITE --keep-last 1")
			require.Len(t, s.stored(`\.fsz$`), 3)

			s.run(0, "verify")
			s.run(0, "backup")
			config := os.Getenv("ZODBREPL_CONFIG")
			t.Setenv("ZODBREPL_CONFIG", "")
			require.Contains(t, s.run(0, "prune -v -r WRITE --keep-last 1"), "unrepaired damaged-elsewhere")
			t.Setenv("ZODBREPL_CONFIG", config)

			s.acceptEmptied("check")
			s.run(0, "check")
			s.later(61 * time.Minute)
			require.Empty(t, s.run(0, "backup")+s.run(0, "verify")+s.run(0, "backup"))
			s.run(0, "prune -r WRITE --keep-last 1")
			require.Len(t, s.stored(`\.fsz$`), 1)
		})
	}
}

func TestAnEmptiedRepositoryIsRefilledAfterABackup(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.loseRepository()
	s.run(0, "backup")
	s.run(0, "backup")
	require.NoError(t, errors.Join(os.Rename("repo", "aside"), os.Mkdir("repo", 0o750)))
	s.run(0, "ship -r READ --all --to repo")
	require.Empty(t, s.run(0, "backup")+s.run(0, "verify"))
	s.run(0, "check")
	for _, name := range s.stored("fsz$") {
		require.FileExists(t, "repo/"+filepath.Base(name))
	}
	require.NotContains(t, s.run(0, "prune -v -r WRITE --keep-last 1"), "unrepaired")
}

func TestALostLogIsNoEmptiedRepository(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.removeOwn(`repo/(log|hints)/`)
	s.run(0, "backup")
	s.run(0, "check")
}

func TestAFileThatIsLostWithTheLogIsNotTakenForPruned(t *testing.T) {
	for _, i := range []int{1, 2} { // the newest full backup, and its first delta
		s := newSiteWithTwoChains(t, "directory")
		lost := "repo/" + filepath.Base(s.stored("fsz$")[i])
		s.removeOwn(`repo/log/|` + lost)
		s.run(0, "backup")
		s.later(time.Duration(i) * 24 * time.Hour)
		s.run(0, "backup")
		require.FileExists(t, lost)
		require.Empty(t, s.run(0, "verify"))
		s.run(0, "check")
	}
}

func TestAPromotedHostHasAnEmptiedRepositoryOnlyAfterItsFirstBackup(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "promote -f b/Data.fs")
	const check = "check B -r repo --target WRITE"
	s.loseRepository()
	s.run(0, "backup --full B -r repo --ship WRITE")
	s.run(0, check)
	s.run(0, "backup --full B -r repo --ship WRITE")
	s.loseRepository()
	s.run(0, "backup B -r repo --ship WRITE")
	s.acceptEmptied(check)
	s.run(0, check)
}

func TestAHostThatReplacesALostOneHasNoEmptiedRepository(t *testing.T) {
	for recovery, backup := range map[string]string{
		"recover --if-missing":         "backup",
		"recover -r READ -o a/Data.fs": "backup --take-over",
	} {
		t.Run(backup, func(t *testing.T) {
			s := newSiteWithTwoChains(t, "directory")
			s.loseRepository()
			require.NoError(t, os.Rename(s.data, "lost")) // so that its inode is not used again
			s.run(0, recovery)
			s.run(0, backup)
			s.run(0, "check")
			s.removeOwn(`repo/(log/|2)`)
			s.run(0, backup)
			s.acceptEmptied("check")
		})
	}
}

func TestATakeOverInACronLineHidesNoEmptiedRepository(t *testing.T) {
	for _, isPacked := range []bool{false, true} {
		s := newSiteWithTwoChains(t, "directory")
		s.loseRepository()
		require.NoError(t, grow(s.data, false, 0, 0, "", isPacked))
		s.run(0, "backup --take-over")
		s.acceptEmptied("check")
	}
}
