package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
)

func (s *offsite) later(d time.Duration) {
	s.t.Setenv("ZODBREPL_NOW", time.Now().Add(d).UTC().Format(time.RFC3339))
}

func half(b []byte) []byte { return b[:len(b)/2] }

func TestAnIdleBackupAndVerifyHealEachKindOfTarget(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.configure("key: none\ntargets: ['WRITE']")
		require.Empty(t, s.run(0, "backup"))
		s.upload(2, "second")
		require.Empty(t, s.run(0, "backup")+s.run(0, "verify"))
		for _, pattern := range []string{"/blobs/../", `\.deltafsz$`, `\.blobs$`, "/log/00001-0+1$"} {
			s.damage(pattern, half)
		}
		s.later(24 * time.Hour)
		require.Contains(t, s.run(0, "backup"), "files=4")
		s.requireRecovered("-r READ")
		s.damage(`\.fsz$`, flipLast)
		require.Regexp(t, `data +good .*\nblobs +good .*\nrepository +good .*\ntarget +healed `, s.run(0, "verify -v"))
		s.requireRecovered("-r READ")
		require.Len(t, s.stored("/damaged/"), 5)
		require.Empty(t, s.run(0, "backup")+s.run(0, "verify"))
		require.Contains(t, s.run(0, "verify -v --max-download 1"), "the next run continues")
	}, []string{"bucket", "encrypted bucket", "encrypted sftp", "sftp"}[:testkit.Size(3, 4)]...)
}

func TestVerifyHealsTheRepositoryOnlyWithAConfiguration(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.dir = "repo"
	s.damage(`\.fsz$`, flipLast)
	s.run(4, "verify -r repo")
	s.run(2, "check")
	require.Contains(t, s.run(0, "status"), "repo: is current, but damaged")
	require.Contains(t, s.run(0, "verify"), "files were restored")
	s.run(0, "check")
	s.requireRecovered("-r repo")
}

func TestVerifyNamesWhatItCannotExamine(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	require.NoError(t, os.Rename(s.dir, s.dir+".away"))
	require.Regexp(t, `repository +good .*\ntarget +unexamined `, s.run(1, "verify"))
	require.NoError(t, os.Rename(s.dir+".away", s.dir))
	s.run(0, "backup")
	s.run(1, "check")
	require.Empty(t, s.run(0, "verify"))
	s.run(0, "check")
}

func TestVerifyOfAStandbyThatLagsFindsOnlyWhatItHasLost(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.run(0, "watch --once B --from READ --node-name b")
	s.upload(2, "second")
	s.backup()
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	s.configure("from: READ\nnode-name: b")
	require.Empty(t, s.run(0, "verify"))
	s.dir = s.blobs
	require.NoError(t, os.Remove(s.stored(`\.blob$`)[0]))
	require.Regexp(t, `blobs +damaged .*\nrepository +good `, s.run(6, "verify"))
	require.Contains(t, s.run(2, "check"), "is missing 1 blob")
}

func TestAnIdleLiveBackupAuditsItsTargets(t *testing.T) {
	defer func(usual time.Duration) { auditor.Interval = usual }(auditor.Interval)
	auditor.Interval = 10 * time.Millisecond
	s := newOffsite(t, "bucket")
	s.backup()
	lost := s.stored("/blobs/../")[0]
	s.bucket.Delete(lost)
	s.later(24 * time.Hour)
	held, release := make(chan bool, 1), make(chan bool)
	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Key == lost && r.Method == "PUT" {
			held <- true
			<-release
		}
		return s3test.Fault{}
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended, line := make(chan int, 1), strings.Fields(s.expand("zodbrepl backup --live A -r repo --target WRITE"))
	go func() { ended <- runUntil(ctx, line, io.Discard, io.Discard) }()
	until(t, "the turn", func() bool { return len(held) > 0 })
	s.upload(2, "second")
	until(t, "a commit that passes the turn", func() bool { return len(s.stored("/journal/|deltafsz$")) > 0 })
	close(release)
	until(t, "the lost blob", func() bool { return len(s.stored("/blobs/../")) == 2 })
	stop()
	require.Zero(t, <-ended)
	s.requireRecovered("-r READ")
}

func TestTheAuditLocksAFileThatWasStoredWithoutALock(t *testing.T) {
	s := newImmutable(t, "encrypted bucket")
	s.words["WRITE"] += "&lock=35d"
	s.backup()
	s.damage("/blobs/../", slices.Clone)
	s.later(24 * time.Hour)
	require.Contains(t, s.run(0, "backup A -r repo --target WRITE"), "files=1")
	s.requireLocked()
}

func TestADamagedLiveBlobReplacesNoBackupWhoseListIsLost(t *testing.T) {
	for lost, code := range map[string]int{"a list": 0, "both lists": 6, "the repository": 4} {
		t.Run(lost, func(t *testing.T) {
			s := newOffsite(t, "encrypted directory")
			s.backup()
			good := s.read(s.stored("/blobs/../")[0])
			live := &offsite{blobSite: s.blobSite, dir: s.blobs}
			live.damage(`\.blob$`, half)
			switch live.dir = "repo"; lost {
			case "the repository":
				s.loseRepository()
			case "both lists":
				s.damage(`\.blobs$`, half)
				fallthrough
			default:
				live.damage(`\.blobs$`, half)
			}
			s.run(code, "backup --full A -r repo --target WRITE")
			require.Equal(t, good, s.read(s.stored("/blobs/../")[0]))
		})
	}
}

func TestABackupHealsItsChainInsteadOfBeginningAnother(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	s.upload(2, "second")
	s.backup()
	s.dir = "repo"
	require.NoError(t, os.Remove(s.stored("deltafsz$")[0]))
	require.Contains(t, s.run(0, "backup A -r repo --target WRITE"), "files=1")
	require.Len(t, s.stored(`\.fsz$`), 1)
}

func TestTheWriterKeyClearsNothingThatTheRecoveryKeyHasFound(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.upload(2, "second")
	s.run(0, "backup")
	s.run(0, "backup --full")
	s.run(0, "prune --keep-last 1")
	s.damage("deltafsz$", flipLast)
	s.run(4, "verify --key keys/recovery.key")
	s.run(4, "verify")
	s.run(2, "check")
}

func TestOneChangedDigitInTheNewestEntryIsNoOtherHistory(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	for _, dir := range []string{s.dir, "repo"} {
		s.dir = dir
		s.damage("/log/.*1$", func(b []byte) []byte {
			return bytes.Replace(b, []byte(`"created_at": "2`), []byte(`"created_at": "3`), 1)
		})
		require.Contains(t, s.run(0, "backup A -r repo --target WRITE"), "files=1", dir)
		s.backup()
		s.run(0, "check A -r repo --target WRITE")
	}
}

func TestTheRepairOfAChangedEntryComesBeforeASplitBrain(t *testing.T) {
	for _, harmed := range []string{"repo", "share", "other"} {
		t.Run(harmed, func(t *testing.T) {
			s := newOffsite(t, "directory")
			require.NoError(t, errors.Join(os.Mkdir("share", 0o750), os.Mkdir("other", 0o750)))
			s.configure("targets: [share, other]")
			s.run(0, "backup")
			s.run(0, "backup --full")
			s.dir = harmed
			s.damage("/log/.*0$", func(b []byte) []byte {
				return bytes.Replace(b, []byte(`"created_at": "2`), []byte(`"created_at": "3`), 1)
			})
			s.run(4, "verify -r "+harmed)
			_, step, _ := strings.Cut(s.run(2, "check"), "next: ")
			step, _, _ = strings.Cut(step, "\n")
			_, options, isRepair := strings.Cut(step, "zodbrepl repair")
			require.True(t, isRepair, step)
			s.run(0, "repair"+options)
			s.run(0, "verify")
			s.run(0, "check")
		})
	}
}

func TestATargetThatWasEmptyAgainIsAWarning(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o750)))
	require.Contains(t, s.run(0, "backup A -r repo --target WRITE"), "is empty now")
	s.backup()
	require.Contains(t, s.run(1, "check A -r repo --target WRITE"), "was filled again")
}

func TestALossThatNoCopyHasCanBeGivenUpOnAnyTarget(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	s.configure("targets: ['WRITE']")
	for i, line := range []string{"backup", "backup", "backup", "backup --full", "prune --keep-last 1"} {
		s.upload(filestorage.OID(2+i), "more")
		s.run(0, line)
	}
	s.bucket.Delete(s.stored("deltafsz$")[0])
	require.Contains(t, s.run(6, "verify"), "--orphans")
	s.run(0, "prune -r READ --orphans")
	require.Empty(t, s.run(0, "verify"))
	s.run(0, "check")
}

func TestAnIdleWatchAuditsItsBlobsAndTheMasterShowsIt(t *testing.T) {
	defer func(usual time.Duration) { auditor.Interval = usual }(auditor.Interval)
	auditor.Interval = 10 * time.Millisecond
	s := newOffsite(t, "directory")
	s.backup()
	status := s.expand("status A -r repo --target WRITE")
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	s.configure("from: READ\nnode-name: b")
	s.run(0, "watch --once")
	s.later(24 * time.Hour)
	require.Empty(t, s.run(0, "watch --once")+s.run(0, "verify")+s.run(0, "watch --once"))
	require.Regexp(t, `b/Data.fs: is up to date\n +verified since .*\n +found complete`, s.run(0, status))

	s.dir = s.blobs
	require.NoError(t, os.Remove(s.stored(`\.blob$`)[0]))
	s.later(48 * time.Hour)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan int, 1)
	go func() { ended <- runUntil(ctx, []string{"zodbrepl", "watch"}, io.Discard, io.Discard) }()
	until(t, "the finding", func() bool { return finding.Open(ctx, "b/Data.fs", nil).All() != nil })
	stop()
	require.Zero(t, <-ended)
	s.run(0, "watch --once")
	require.Contains(t, s.run(0, status), "b/Data.fs: is current, but reports a problem")
}

func TestAChainThatVanishedFromEveryCopyIsAWarning(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("")
	s.run(0, "backup")
	s.dir = "repo"
	first := s.stored(`/20[^/]*$|/log/.*1$`)
	s.upload(2, "second")
	s.run(0, "backup --full")
	for _, path := range first {
		require.NoError(t, os.Remove(path))
	}
	s.later(24 * time.Hour)
	require.Contains(t, s.run(0, "backup"), "backups have vanished")
	s.later(29 * 24 * time.Hour)
	require.Empty(t, s.run(0, "backup"))
	require.Contains(t, s.run(1, "check"), "has lost backups of the chain")
	require.NoError(t, os.Remove(s.stored(`\.healed$`)[0]))
	s.run(0, "check")
}

func TestATargetKeepsWhatADamagedCopyMayNeed(t *testing.T) {
	for _, damaged := range []string{"repo", "second"} {
		t.Run(damaged, func(t *testing.T) {
			s := newOffsite(t, "directory")
			require.NoError(t, os.Mkdir("second", 0o750))
			s.configure("targets: ['WRITE', second]\nkeep-last: 2")
			s.run(0, "backup")
			s.upload(2, "more")
			s.run(0, "backup --full")
			require.NoError(t, finding.Open(hostContext(t), "", backend.Dir(damaged)).Add(hostContext(t),
				finding.New(finding.DamagedRepository, finding.Thorough, damaged, errors.New("a wrong byte"))))
			s.upload(3, "more")
			require.Contains(t, s.run(0, "backup --full --prune-targets"), "expired backups are kept")
			require.Len(t, s.stored(`\.fsz$`), 3)
		})
	}
}

func TestADueAuditComesBeforeTheDailyPrune(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']\nkeep-last: 1")
	s.run(0, "backup")
	s.upload(2, "more")
	s.run(0, "backup --full")
	require.NoError(t, os.Remove(s.stored(`\.fsz$`)[0]))
	s.later(24 * time.Hour)
	require.Contains(t, s.run(0, "backup --prune"), "files were restored")
	s.dir = "repo"
	require.Len(t, s.stored(`\.fsz$`), 1)
}

func TestAnAuditOfLiveBlobsThatFailsIsAWarning(t *testing.T) {
	s := newOffsite(t, "bucket")
	s.backup()
	s.data, s.blobs = "b/Data.fs", "b/blobs"
	s.configure("from: 'READ'\nnode-name: b")
	s.run(0, "watch --once")
	s.later(24 * time.Hour)
	s.bucket.Intercept(func(r *s3test.Request) (f s3test.Fault) {
		if strings.HasSuffix(r.Key, ".blobs") {
			f = s3test.Fault{Status: 403, Code: "AccessDenied"}
		}
		return f
	})
	s.run(0, "watch --once")
	s.bucket.Intercept(func(*s3test.Request) (none s3test.Fault) { return none })
	require.Regexp(t, `WARNING +the audit of \S+/b/blobs failed .*\n.*zodbrepl verify`, s.run(0, "status"))
	s.later(26 * time.Hour)
	s.run(0, "watch --once")
	require.NotContains(t, s.run(0, "status"), "the audit of")
}

func TestRepairAsksEachCopyForTheLostEndOfAChain(t *testing.T) {
	s := newOffsite(t, "directory")
	require.NoError(t, os.Mkdir("second", 0o750))
	s.configure("targets: [second, 'WRITE']")
	for i, line := range []string{"backup", "backup", "backup --full"} {
		s.upload(filestorage.OID(2+i), "more")
		s.run(0, line)
	}
	const end = "/log/00001-0000000002"
	require.NoError(t, errors.Join(os.Remove("repo"+end), os.Remove("second"+end)))
	s.run(0, "repair")
	require.FileExists(t, "repo"+end)
}

func TestAFurtherCopyRepairsTheConfiguredRepository(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("")
	s.run(0, "backup")
	require.NoError(t, errors.Join(os.CopyFS("spare", os.DirFS(s.blobs)), os.RemoveAll("repo/blobs")))
	require.Contains(t, s.run(0, "repair --from spare"), "restored blobs/")
	s.run(0, "verify")
}

func TestABlobDirectoryRepairsATarget(t *testing.T) {
	for _, kind := range []string{"directory", "encrypted bucket"} {
		t.Run(kind, func(t *testing.T) {
			s := newOffsite(t, kind)
			s.backup()
			require.NoError(t, os.RemoveAll("repo"))
			s.damage("/blobs/", func(b []byte) []byte { return b[:len(b)-1] })
			require.Contains(t, s.run(0, "repair -r READ --from "+s.blobs), "restored blobs/")
			s.run(0, "verify -r READ")
		})
	}
}

// shipApart leaves two chains, by separate jobs without a configuration, and returns the files of the repository.
func (s *offsite) shipApart() (files []string) {
	for _, how := range []string{"", " --full"} {
		s.upload(2, "more"+how)
		s.run(0, "backup A -r repo"+how)
		s.run(0, "ship -r repo --target WRITE")
	}
	files, _ = filepath.Glob("repo/*.fsz")
	s.later(24 * time.Hour)
	return append(files, strings.TrimSuffix(files[0], "fsz")+"blobs", strings.TrimSuffix(files[0], "fsz")+"dat",
		"repo/log/00001-0000000001")
}

func TestABackupHealsFromATargetThatAnotherJobFills(t *testing.T) {
	for name, lost := range map[string][]int{"a file": {0}, "an entry": {4}, "a chain": {0, 2, 3, 4}} {
		t.Run(name, func(t *testing.T) {
			s := newOffsite(t, "directory")
			files := s.shipApart()
			for _, i := range lost {
				require.NoError(t, os.Remove(files[i]))
			}
			require.Contains(t, s.run(0, "backup A -r repo"), "files were restored")
			for _, i := range lost {
				require.FileExists(t, files[i])
			}
			require.Empty(t, s.run(0, "verify -r repo"))
		})
	}
}

func TestAShipmentHealsFromATargetThatTheBackupCannotRead(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	list := s.shipApart()[2]
	require.NoError(t, errors.Join(os.Remove(list), os.Rename("keys", "hidden")))
	require.Regexp(t, "a copy is damaged.*it was not restored: .*writer.key", s.run(0, "backup A -r repo"))
	require.NoError(t, os.Rename("hidden", "keys"))
	require.Contains(t, s.run(0, "ship -r repo --target WRITE"), "files were restored")
	require.FileExists(t, list)
}

func TestAFormerTargetHoldsUpOnlyTheLossOfAChain(t *testing.T) {
	s := newOffsite(t, "directory")
	files := s.shipApart()
	require.NoError(t, os.RemoveAll(s.dir))
	require.Empty(t, s.run(0, "backup A -r repo"))
	for _, i := range []int{0, 2, 3, 4} {
		require.NoError(t, os.Remove(files[i]))
	}
	s.later(48 * time.Hour)
	s.run(0, "backup A -r repo")
	said := s.run(2, "check --data a/Data.fs -r repo")
	s.run(0, stepIn(t, s.run(3, stepIn(t, said, "retire /")), "retire"))
	s.later(50 * time.Hour)
	require.Contains(t, s.run(0, "backup A -r repo"), "no other copy has them")
}

func TestRepozoHealsItsNewestChainBeforeItGivesUp(t *testing.T) {
	for _, line := range []string{"repozo --backup -z --quick", "repozo --backup -z"} {
		for _, isRemoved := range []bool{false, true} {
			t.Run(line, func(t *testing.T) {
				s := newOffsite(t, "directory")
				s.shipApart()
				const newest = "repo/log/00001-0000000002"
				good := s.read(newest)
				require.NoError(t, os.Remove(newest))
				if !isRemoved {
					require.NoError(t, os.WriteFile(newest, half(good), 0o640))
				}
				require.NotContains(t, s.run(0, line+" -f a/Data.fs --blobs a/blobs -r repo"), "full backup")
				require.Equal(t, good, s.read(newest))
				s.run(0, "ship -r repo --target WRITE")
			})
		}
	}
}

func TestABackupHealsAtOnceWhatAnyCommandHasFoundInTheRepository(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.dir = "repo"
	require.NoError(t, os.Remove(s.stored("/blobs/../")[0]))
	s.upload(2, "second")
	require.Contains(t, s.run(0, "backup"), "files were restored")
	s.requireRecovered("-r repo")
	s.run(0, "backup")
	s.run(0, "check")

	s.damage(`\.fsz$`, half)
	s.run(4, "verify -r repo")
	require.Contains(t, s.run(0, "backup"), "files were restored")
}

func TestDamageIsHealedWithinAnHourAfterItsSourceIsBack(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.run(0, "backup --full")
	target := s.dir
	s.dir = "repo"
	require.NoError(t, errors.Join(os.Remove(s.stored(`\.fsz$`)[0]), os.Rename(target, target+".away")))
	s.later(24 * time.Hour)
	s.run(1, "backup")
	require.NoError(t, os.Rename(target+".away", target))
	s.later(25*time.Hour + time.Minute)
	require.Contains(t, s.run(0, "backup"), "files were restored")
}

func TestAShipmentThatDamageHasStoppedContinuesAfterTheHealing(t *testing.T) {
	for _, command := range []string{"backup", "ship"} {
		s := newOffsite(t, "directory")
		s.configure("targets: ['WRITE']")
		s.run(0, "backup")
		s.damage("/log/00001-0+1$", half)
		s.upload(2, "second")
		s.run(0, "backup A -r repo --config /dev/null")
		require.Regexp(t, `^[^\n]*files were restored[^\n]*\n$`, s.run(0, command))
		s.requireRecovered("-r READ")
	}
}

func TestAnEncryptedTargetWithOnlyItsDirectoriesIsFilledAgain(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	for _, name := range s.stored(".") {
		require.NoError(t, os.Remove(name))
	}
	s.run(0, "backup")
	s.requireRecovered("-r READ")
}

func TestTheAuditRestoresTheEndOfADat(t *testing.T) {
	renamed := func(b []byte) []byte { return bytes.Replace(b, []byte(".deltafsz"), []byte(".eeltafsz"), 1) }
	firstLine := func(b []byte) []byte { return b[:bytes.IndexByte(b, '\n')+1] }
	for day, harm := range []func([]byte) []byte{renamed, firstLine} {
		s := newOffsite(t, "directory")
		s.configure("targets: ['WRITE']")
		s.run(0, "backup")
		s.upload(2, "second")
		s.run(0, "backup")
		s.run(0, "backup --full")
		dat := s.stored(`\.dat$`)[0]
		good, err := os.ReadFile(dat)
		require.NoError(t, errors.Join(err, os.WriteFile(dat, harm(good), 0o640)))
		s.later(time.Duration(day+1) * 24 * time.Hour)
		require.Contains(t, s.run(0, "backup"), "files were restored")
		now, _ := os.ReadFile(dat)
		require.Equal(t, string(good), string(now))
	}
}

func TestTheMasterLearnsOfAStandbyThatCannotBegin(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup")
	s.run(0, "watch --once B --from READ --node-name b")
	s.dir = "b"
	s.damage(`Data\.fs$`, flipLast)
	s.run(5, "watch --once B --from READ --node-name clone")
	s.run(0, "check")
	s.run(5, "watch --once B --from READ --node-name b")
	require.Contains(t, s.run(2, "check"), "does not match its state file")
}

// A backup that starts at that moment would exit with 75.
func TestAShipmentOfASoundRepositoryDoesNotTakeItsLock(t *testing.T) {
	const lock = "repo/zodbrepl.lock"
	s := newOffsite(t, "directory")
	s.backup()
	require.NoError(t, os.WriteFile("repo/notes", nil, 0o600))
	require.NoError(t, os.Chmod(lock, 0o600)) // whoever takes it corrects that
	s.run(0, "ship -r repo --target WRITE")
	fi, err := os.Stat(lock)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, fi.Mode())
}
