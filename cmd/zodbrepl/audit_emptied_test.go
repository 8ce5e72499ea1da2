package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/transport"
)

const usedExt = ".zodbrepl-copies"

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

func (s *offsite) loseTarget() {
	require.NoError(s.t, errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o750)))
}

func (s *offsite) acceptEmptied(check string) {
	s.t.Helper()
	s.acceptLoss(check, "repo had lost its backups")
}

func (s *offsite) acceptLoss(check, warning string) {
	s.t.Helper()
	said := s.run(1, check)
	require.Contains(s.t, said, warning)

	// A script for release 1.0 ends the warning like this.
	repo, _ := filepath.Glob("*repo") // it may have been renamed
	if strings.Contains(check, "-r b/repo") {
		repo = []string{"b/repo"}
	}
	of := auditstate.OfOwn(backend.Dir(site.Absolute(repo[0])))
	if !strings.HasPrefix(warning, "repo") && !strings.Contains(said, "repo "+warning) {
		of.Copy = site.Parse(s.words["TARGET"]).Name
	}
	require.NoError(s.t, os.Remove(of.Repository.Path(of.File(context.Background(), "healed"))))
}

func TestAnEmptiedRepositoryIsAWarning(t *testing.T) {
	for name, c := range map[string]struct {
		kind  string
		empty func(*offsite)
	}{
		"a new disk":          {"directory", (*offsite).loseRepository},
		"an encrypted target": {"encrypted directory", (*offsite).loseRepository},
		"every file":          {"directory", func(s *offsite) { s.removeOwn(".") }},
		"all but the records": {"directory", func(s *offsite) { s.removeOwn(`repo/(log/|2)`) }},
		"with the record beside Data.fs": {"directory", func(s *offsite) {
			s.loseRepository()
			require.NoError(s.t, os.RemoveAll(s.data+usedExt))
		}},
		"the log and the last delta": {"directory", func(s *offsite) {
			s.removeOwn(`repo/log/|` + filepath.Base(s.stored(`deltafsz$`)[1]))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.OneIn(t, 2)
			s := newSiteWithTwoChains(t, c.kind)
			c.empty(s)
			s.upload(9, "later")
			s.run(0, "backup")
			require.Len(t, s.stored(`\.fsz$`), 3)
			s.run(0, "verify")
			s.run(0, "backup")

			s.acceptEmptied("check")
			if s.isEncrypted() {
				s.shipWithKey()
			}
			s.run(0, "check")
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
	s.run(0, "ship -r READ --all --target repo")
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
	s.run(0, "backup --full B -r repo --target WRITE")
	s.run(0, check)
	s.run(0, "backup --full B -r repo --target WRITE")
	s.loseRepository()
	s.run(0, "backup B -r repo --target WRITE")
	s.acceptEmptied(check)
	s.run(0, check)
}

func TestAHostThatReplacesALostOneHasNoEmptiedRepository(t *testing.T) {
	for recovery, backup := range map[string]string{
		"recover --if-missing":         "backup",
		"recover -r READ -o a/Data.fs": "backup --adopt",
	} {
		t.Run(backup, func(t *testing.T) {
			s := newSiteWithTwoChains(t, "directory")
			s.loseRepository()
			require.NoError(t, errors.Join(os.Remove(s.data), os.RemoveAll(s.data+usedExt)))
			s.run(0, recovery)
			s.run(0, backup)
			s.run(0, "check")
			s.loseRepository()
			s.run(0, backup)
			s.acceptEmptied("check")
		})
	}
}

func TestAHostThatHasKeptItsDirectoryIsNoReplacement(t *testing.T) {
	for _, lines := range [][]string{
		{"recover --if-missing", "backup"},
		{"recover -r READ -o a/Data.fs", "backup --adopt"},
		{"recover -r READ -o a/Data.fs", "backup --adopt --replaced"},
	} {
		t.Run(lines[1], func(t *testing.T) {
			s := newSiteWithTwoChains(t, "directory")
			s.loseRepository()
			require.NoError(t, os.Rename(s.data, "lost"))
			s.run(0, lines[0])
			s.run(0, lines[1])
			s.acceptEmptied("check")
		})
	}
}

func TestAnEmptiedRepositoryWithoutTargetsIsAWarning(t *testing.T) {
	for _, backup := range []string{"backup", "backup --full", "repozo --backup -z -f a/Data.fs -r repo"} {
		t.Run(backup, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("")
			s.run(0, backup)
			s.loseRepository()
			s.run(0, backup)
			require.Empty(t, s.run(0, "backup --full")+s.run(0, "verify"))
			s.run(0, "prune --keep-last 1")
			require.Len(t, (&offsite{blobSite: s.blobSite, dir: "repo"}).stored(`\.fsz$`), 1, "nothing waits")
			s.acceptEmptied("check")
			s.run(0, "backup")
			s.run(0, "check")
		})
	}
}

func TestASiteBeginsAnewOnPurposeWithoutItsRecord(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.loseRepository()
	s.loseTarget()
	require.NoError(t, os.Remove(s.data+usedExt))
	require.Empty(t, s.run(0, "backup"))
	s.run(0, "check")
}

func TestATargetThatIsEmptiedWithItsRecordsIsAWarning(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted directory"} {
		for _, job := range []string{"backup", "ship"} {
			t.Run(kind+" "+job, func(t *testing.T) {
				s := newSiteWithTwoChains(t, kind)
				s.loseTarget()
				if job == "ship" {
					s.removeOwn("repo/hints/")
				} else {
					s.loseRepository()
				}
				require.Contains(t, s.run(0, job), "the target had backups")
				s.run(0, "backup")
				if job == "backup" {
					s.acceptEmptied("check")
				}
				s.acceptLoss("check", "was empty at")
				s.run(0, "check")
			})
		}
	}
}

func TestAFormerMasterMissesItsRepositoryAfterAPromotion(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.run(0, "watch --once B --from READ")
	s.run(0, "promote -f b/Data.fs")
	require.NoError(t, os.Mkdir("second", 0o750))
	s.run(0, "backup --full B -r second --target WRITE")
	s.run(0, "rejoin A --from READ")
	s.run(0, "watch --once A --from READ")
	s.loseRepository()
	s.run(0, "promote -f a/Data.fs")
	s.run(0, "backup A -r repo --target WRITE")
	s.acceptEmptied("check A -r repo --target WRITE")
}

// The next run finds a log, and so no reason to warn, only if the warning is there already.
func TestACrashHidesNoEmptiedCopy(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.loseRepository()
	diesAt(t, "emptied", func(ctx context.Context) {
		_, _ = transport.Continue(ctx, transport.ContinueOptions{Data: s.data, Repository: "repo",
			Targets: []string{s.dir}})
	})
	isNotedFirst := func(dir string) {
		require.NoDirExists(t, dir+"/log")
		require.True(t, auditstate.Of{Repository: "repo", Copy: backend.Dir(dir).String()}.WasEmptied(t.Context()))
	}
	isNotedFirst("repo")

	s.loseRepository()
	s.loseTarget()
	o := incremental.BackupOptions{Data: s.data, Repository: "repo"}
	diesAt(t, "emptied", func(ctx context.Context) { _, _ = incremental.Backup(ctx, o) })
	isNotedFirst("repo")
	_, err := incremental.Backup(hostContext(t), o)
	require.NoError(t, err)
	_, _ = transport.Ship(crashpoint.With(hostContext(t), func(point string) {
		if point == "target emptied" {
			runtime.Goexit()
		}
	}), transport.ShipOptions{Repository: "repo", Targets: []string{s.dir}})
	isNotedFirst(s.dir)

	s.run(0, "backup")
	s.acceptEmptied("check")
	s.acceptLoss("check", "was empty at")
	s.run(0, "check")
}

func TestTheStepsForAnEmptiedCopyNeedNoConfiguration(t *testing.T) {
	const backup, check = "backup A -r repo", "check A -r repo --target WRITE"
	s := newSiteWithTwoChains(t, "directory")
	t.Setenv("ZODBREPL_CONFIG", "")
	t.Run("target", func(t *testing.T) {
		s.t = t
		s.loseTarget()
		s.run(0, backup+" --target WRITE")
		require.Len(t, s.stored(`\.fsz$`), 2)
		s.acceptLoss(check, "was empty at")
		s.run(0, check)
	})
	t.Run("repository", func(t *testing.T) {
		s.t = t
		s.loseRepository()
		said(t, 0, stepIn(t, s.run(2, check), "backup"))
		s.acceptEmptied(check)
		s.run(0, check)
	})
	t.Run("separate jobs", func(t *testing.T) {
		s.t = t
		s.loseRepository()
		s.run(0, backup)
		step := stepIn(t, s.run(5, "ship -r repo --target WRITE"), "backup")
		s.loseRepository()
		said(t, 0, step)
		s.acceptEmptied(check)
		s.run(0, check)
	})
}

func TestARenamedHostMissesItsBackupsAndACloneDoesNot(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("")
	s.run(0, "backup")
	s.loseRepository()
	s.run(0, "backup --node-name renamed")
	s.acceptEmptied("check --node-name renamed")

	require.NoError(t, errors.Join(os.Rename("a", "original"), os.CopyFS("a", os.DirFS("original"))))
	s.loseRepository()
	s.run(0, "backup --node-name clone")
	s.run(0, "check --node-name clone")
}

func TestANewHostMissesTheTargetThatItWasRecoveredFrom(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.loseRepository()
	require.NoError(t, errors.Join(os.Remove(s.data), os.Remove(s.data+usedExt)))
	s.run(0, "recover --if-missing")
	s.loseTarget()
	s.run(0, "backup")
	s.acceptLoss("check", "was empty at")
}

func TestALossOutlastsTheNamesOfTheHostAndTheRepository(t *testing.T) {
	s := newSiteWithTwoChains(t, "directory")
	s.loseRepository()
	s.loseTarget()
	s.run(0, "backup")
	require.NoError(t, os.Rename("repo", "new-repo"))
	const site = " --node-name renamed A -r new-repo "
	s.run(0, "backup --adopt"+site+"--target WRITE")
	s.acceptEmptied("check" + site + "--target WRITE")
	s.acceptLoss("check"+site+"--target WRITE", "was empty at")
	s.run(0, "backup --full"+site+"--target WRITE")
	s.run(0, "backup"+site+"--target WRITE") // ships the findings of the audit
	s.run(0, "check"+site+"--target WRITE")
	require.NotContains(t, s.run(0, "prune -v -r WRITE --keep-last 1"), "unrepaired")
}

func TestARenamedHostRestoresAChainThatHasVanishedBefore(t *testing.T) {
	for i, dir := range []string{"repo", ""} {
		s := newSiteWithTwoChains(t, "directory")
		harmed := &offsite{blobSite: s.blobSite, dir: cmp.Or(dir, s.dir)}
		stamp := strings.TrimSuffix(filepath.Base(s.stored(`\.fsz$`)[0]), ".fsz")
		for _, name := range harmed.stored(stamp + `|log/.*-0+1$`) {
			require.NoError(t, os.Remove(name))
		}
		s.later(time.Duration(i+1) * 24 * time.Hour)
		s.run(0, "backup --adopt --node-name renamed")
		require.Len(t, harmed.stored(`\.fsz$`), 2, harmed.dir)
	}
}
