package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/clientcache"
)

// requireExpired requires that a Data.fs is a state, followed by one queue of empty transactions.
func requireExpired(t *testing.T, state []byte, data string) {
	t.Helper()
	content, err := os.ReadFile(data)
	require.NoError(t, err)
	testkit.RequireSame(t, state, content[:min(len(state), len(content))])
	require.True(t, clientcache.HasOnlyEmptyEnd(t.Context(), data, int64(len(state))))
	appended := string(content[len(state):])
	require.Equal(t, clientcache.DefaultQueueSize, strings.Count(appended, clientcache.Description))
}

func (s *offsite) lastTID() filestorage.TID {
	tid, err := datafs.LastTID(s.t.Context(), s.data)
	require.NoError(s.t, err)
	return tid
}

// requireNoRecords requires that no record of a recovery in place is left.
func (s *offsite) requireNoRecords() {
	s.t.Helper()
	require.NoFileExists(s.t, s.data+rollback.IntentExt)
	require.NoFileExists(s.t, s.data+rollback.PendingExt)
}

// mountings make the repository unwritable, and undo that. $? is the exit code of the command between them.
var mountings = map[string][2]string{
	"read-only": {"mount --bind repo repo; mount -o remount,bind,ro repo", ""},
	"full": {"cp -a repo before; mount -t tmpfs -o size=4m tmpfs repo; cp -a before/. repo; " +
		"! cat /dev/zero 2>/dev/null >repo/fill",
		"rm repo/fill; cp -a repo after; umount repo; rm -r repo before; mv after repo"},
}

// runUnwritable runs a command while the repository is read-only or full.
func (s *offsite) runUnwritable(kind string, code int, line string) string {
	s.t.Helper()
	testkit.NeedRoot(s.t, "it mounts a file system")
	script := "set -e\n" + mountings[kind][0] + "\nzodbrepl \"$@\" || code=$?\n" + mountings[kind][1] + "\nexit $code"
	command := exec.Command("unshare", append([]string{"-m", "sh", "-c", script, "sh"}, strings.Fields(line)...)...)
	out, _ := command.CombinedOutput()
	require.Equal(s.t, code, command.ProcessState.ExitCode(), string(out))
	return string(out)
}

func TestTheNextBackupRecordsARollbackThatTheRepositoryCouldNotTake(t *testing.T) {
	for kind := range mountings {
		t.Run(kind, func(t *testing.T) {
			s := newBadDay(t, "directory")
			require.Contains(t, s.runUnwritable(kind, 5, s.undo()), "--discard")
			testkit.RequireSame(t, s.atLast, s.read(s.data))
			s.requireNoRecords()

			for range 2 {
				require.Contains(t, s.runUnwritable(kind, 1, s.undo()+" --discard"), "start ZEO")
				requireExpired(t, s.goodData, s.data)
			}
			s.upload(12, "while the repository is unwritable")
			own := s.read(s.data)
			require.Contains(t, s.runUnwritable(kind, 5, s.undo()), "--discard")

			s.run(0, "backup")
			testkit.RequireSame(t, own, s.read(s.data))
			s.requireRecovered("-r READ")
			s.requireNoRecords()
			s.requireFollowing()
		})
	}
}

func TestAnUnwritableRepositoryThatHasEveryCommitNeedsNoDiscard(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, "backup")
	s.runUnwritable("read-only", 1, s.undo())
	s.run(0, "backup")
	s.requireUndone()
}

func TestDiscardKeepsTheUnsavedCommitsBeforeTheRecoveryPoint(t *testing.T) {
	s := newBadDay(t, "directory")
	s.upload(12, "good, and in no backup")
	good, blobs := s.read(s.data), blobsIn(t, s.blobs)
	s.upload(13, "bad")

	const line = "recover --in-place --at before:latest"
	require.Contains(t, s.runUnwritable("full", 5, line), "no backup has them")
	for _, code := range []int{1, 3} {
		s.runUnwritable("full", code, line+" --discard")
		requireExpired(t, good, s.data)
	}
	require.Equal(t, blobs, blobsIn(t, s.blobs))
	require.Equal(t, []string{"bad"}, blobsIn(t, s.blobs+".replaced"))

	s.requireFollowing()
	s.requireRecovered("-r READ")
	s.requireNoRecords()
}

func TestAStandbyFollowsTheDiscardOfCommitsThatOnlyAJournalHas(t *testing.T) {
	testkit.Long(t, "a live backup polls")
	for _, next := range []string{"backup", "backup --live"} {
		t.Run(next, func(t *testing.T) {
			s := newBadDay(t, "directory")
			s.commitToJournal("repo")() // as if the repository had been full
			s.runUnwritable("read-only", 1, "recover --in-place --discard --at "+s.last.String())
			if next == "backup" {
				s.run(0, next)
			} else {
				live := s.start(next)
				until(t, "the rollback is shipped", func() bool {
					_, err := os.Stat(s.data + rollback.PendingExt)
					return err != nil
				})
				s.stop(live)
			}
			requireExpired(t, s.atLast, s.data)
			s.requireNoRecords()
			s.requireFollowing()
		})
	}
}

func TestARollbackOfALostDataFSUndoesTheJournalOfEachCopy(t *testing.T) {
	for _, point := range []string{"in an increment", "at the start of the journal"} {
		for _, crash := range []string{"", "recovered in place", "rollback recorded"} {
			t.Run(point+"/"+crash, func(t *testing.T) {
				testkit.OneIn(t, 3)
				s := newBadDay(t, "directory")
				s.commitToJournal()
				undone, undoneData := s.lastTID(), s.read(s.data)
				require.NoError(t, errors.Join(os.Remove(s.data), os.RemoveAll(s.blobs)))
				line, want := s.undo(), s.goodData
				if point == "at the start of the journal" {
					line, want = "recover --in-place --at "+s.last.String(), s.atLast
				}

				if crash != "" {
					killAt(t, crash, line)
				}
				s.run(0, line)
				requireExpired(t, want, s.data)
				s.requireNoRecords()
				s.requireRecovered("-r READ")
				s.run(0, "recover -r READ -o undone.fs --blobs undone-blobs --at "+undone.String())
				testkit.RequireSame(t, undoneData, s.read("undone.fs"))
				s.requireFollowing()
			})
		}
	}
}

func TestAPendingRollbackIsNoConsentToAnotherDataFS(t *testing.T) {
	s := newBadDay(t, "directory")
	killAt(t, "rollback pending", s.undo())
	require.NoError(t, os.WriteFile(s.data, s.goodData, 0o640))
	s.run(5, "backup")
}

func TestARepeatedRecoveryInPlaceChangesNothing(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, s.undo())
	done, stored := s.read(s.data), s.stored(`log/`)
	for at, code := range map[string]int{s.good.String(): 0, "latest": 0, "before:latest": 3} {
		s.run(code, "recover --in-place --at "+at)
		testkit.RequireSame(t, done, s.read(s.data))
		require.Equal(t, stored, s.stored(`log/`), at)
	}
	s.requireNoRecords()
}

func TestBeforeLatestInTheBackupsPassesOverTheEmptyTransactions(t *testing.T) {
	for _, step := range []string{"backup", "backup --full", "pack"} {
		t.Run(step, func(t *testing.T) {
			s := newBadDay(t, "directory")
			before := s.read(s.data)
			s.upload(12, "the last work")
			work := s.lastTID()
			s.run(0, "backup")
			o := clientcache.Options{From: int64(len(s.read(s.data))), Count: clientcache.DefaultQueueSize}
			require.NoError(t, clientcache.Expire(t.Context(), s.data, o))
			if step == "pack" { // the last of them then has the root's data
				last := s.lastTID()
				g, err := fixtures.Open(s.data, fixtures.Options{})
				require.NoError(t, err)
				require.NoError(t, errors.Join(g.Pack(last+1), g.Close()))
				require.Equal(t, last, s.lastTID())
				s.run(0, "backup")
			} else {
				s.run(0, step)
			}

			s.run(0, "recover --at before:latest --no-blobs -o out/Data.fs")
			testkit.RequireSame(t, before, s.read("out/Data.fs"))

			require.Contains(t, s.run(3, "recover --in-place --at before:latest"), "before:"+work.String())
			require.NoError(t, os.Remove(s.data))
			s.run(0, "recover --in-place --at before:latest")
			requireExpired(t, before, s.data)
		})
	}
}

func TestTheDryRunNamesTheResultOfTheRealRun(t *testing.T) {
	points := map[string]func(good filestorage.TID) string{
		"a tid":         filestorage.TID.String,
		"a time":        func(good filestorage.TID) string { return timeAfter(good) },
		"before:latest": func(filestorage.TID) string { return "before:latest" },
		"latest":        func(filestorage.TID) string { return "latest" },
	}
	for name, at := range points {
		t.Run(name, func(t *testing.T) {
			s := newBadDay(t, "directory")
			time.Sleep(2 * time.Millisecond) // a time must fit between the two commits
			s.upload(12, "bad")

			var results [2]struct {
				LastTID      string `json:"last_tid"`
				Size         int64  `json:"size_bytes"`
				Transactions int64  `json:"transaction_count"`
				IsNewest     bool   `json:"is_newest"`
				IsRollback   bool   `json:"is_rollback"`
				Undone       struct {
					Transactions int64 `json:"transaction_count"`
				} `json:"undone"`
			}
			for i, more := range []string{" --dry-run", ""} {
				out := []byte(s.run(0, "recover --in-place --json --at "+at(s.last)+more))
				require.NoError(t, errors.Join(checkJSON("recover", out), json.Unmarshal(out, &results[i])))
			}
			require.Equal(t, results[1], results[0])
		})
	}
}

func timeAfter(tid filestorage.TID) string {
	return tid.Time().Add(time.Millisecond).UTC().Format("2006-01-02T15:04:05.000000Z")
}

// snapshot copies some directories, and returns the function that puts them back.
func (s *offsite) snapshot(dirs ...string) (goBack func()) {
	saved := s.t.TempDir()
	copyAll := func(from, to string) {
		for _, dir := range dirs {
			require.NoError(s.t, os.RemoveAll(filepath.Join(to, dir)))
			require.NoError(s.t, exec.Command("cp", "-a", filepath.Join(from, dir), to).Run())
		}
	}
	copyAll(".", saved)
	return func() { copyAll(saved, ".") }
}

// commitToJournal takes a snapshot of some directories, and then makes a commit that the standby gets, and that the
// target has only in the journal of a live backup.
func (s *offsite) commitToJournal(dirs ...string) (goBack func()) {
	s.run(0, "backup")
	goBack = s.snapshot(dirs...)
	live := s.start("backup --live")
	until(s.t, "the journal in the target", func() bool { return len(s.stored(`journal/`)) > 0 })
	s.upload(12, "in a journal")
	until(s.t, "the commit on the standby", func() bool {
		s.run(0, "watch --once"+asStandby)
		return same(s.t, s.data, "b/Data.fs")
	})
	live.stop(s.t, syscall.SIGKILL) // it would make a last increment
	return goBack
}

// snapshotDay is a badDay whose host went back to a snapshot. The target and the standby have later work.
type snapshotDay struct {
	*badDay
	later      filestorage.TID
	laterData  []byte
	laterBlobs []string
}

func newSnapshotDay(t *testing.T, kind string) *snapshotDay {
	s := &snapshotDay{badDay: newBadDay(t, kind)}
	goBack := s.snapshot("a", "repo") // with a commit that is not backed up
	s.upload(12, "later work")
	s.run(0, "backup")
	s.run(0, "watch --once"+asStandby)
	s.later, s.laterData, s.laterBlobs = s.lastTID(), s.read(s.data), blobsIn(t, s.blobs)
	goBack()
	return s
}

// withKey returns a command line with the key that reads an encrypted target.
func (s *snapshotDay) withKey(line string) string {
	if s.isEncrypted() && !strings.Contains(line, "--key") {
		line += " --key keys/recovery.key"
	}
	return line
}

// requireResumed requires a state on the master, and that the backups and the standby continue it.
func (s *snapshotDay) requireResumed(state []byte) {
	s.t.Helper()
	requireExpired(s.t, state, s.data)
	s.requireNoRecords()
	s.requireFollowing()
	s.requireRecovered("-r READ")
	s.requireRecovered("-r repo")
	s.run(0, "recover -r READ --stdout --no-blobs --at "+s.later.String())
	s.run(0, "verify -r repo")
	s.run(0, "check")
}

func TestAHostThatWentBackResumesFromItsTarget(t *testing.T) {
	for _, kind := range testkit.Size([]string{"encrypted directory"}, append(offsiteKinds, "directory")) {
		for _, hasBackedUp := range []bool{false, true} {
			t.Run(kind, func(t *testing.T) {
				s := newSnapshotDay(t, kind)
				line := "recover --in-place --at latest"
				if hasBackedUp {
					line = stepIn(t, s.run(5, "backup"), "recover --in-place")
				}
				if s.isEncrypted() {
					require.Contains(t, s.run(2, line), "recovery.key")
					testkit.RequireSame(t, s.atLast, s.read(s.data))
				}
				require.Contains(t, s.run(0, s.withKey(line+" --dry-run")), s.later.String())

				require.NotContains(t, s.run(0, s.withKey(line)), "rollback is")
				require.Equal(t, s.laterBlobs, blobsIn(t, s.blobs))
				aside, _ := filepath.Glob("repo/quarantine-*")
				require.Equal(t, hasBackedUp, len(aside) > 0)
				s.requireResumed(s.laterData)
			})
		}
	}
}

func TestAPersonChoosesBetweenTheTargetAndTheCommitsSinceASnapshot(t *testing.T) {
	for _, keepsTarget := range []bool{true, false} {
		s := newSnapshotDay(t, "encrypted directory")
		s.upload(13, "since the snapshot")
		own, ownData := s.lastTID(), s.read(s.data)
		if keepsTarget {
			s.run(5, "backup")
		}
		s.run(5, s.withKey("recover --in-place --at latest --dry-run"))
		refusal := s.run(5, s.withKey("recover --in-place --at latest"))
		testkit.RequireSame(t, ownData, s.read(s.data))

		if !keepsTarget {
			s.run(0, stepIn(t, refusal, "recover [^\n]*--at "+own.String()))
			s.requireResumed(ownData)
			continue
		}
		require.Contains(t, s.run(0, stepIn(t, refusal, "recover [^\n]*--at "+s.later.String())), "to undo: 1 ")
		testkit.RequireSame(t, ownData, s.read(s.data+".replaced"))
		require.Equal(t, []string{"since the snapshot"}, blobsIn(t, s.blobs+".replaced"))
		s.requireResumed(s.laterData)
	}
}

func TestATimeBeforeTheReturnToASnapshotMeansTheStateInTheTarget(t *testing.T) {
	s := newSnapshotDay(t, "directory")
	time.Sleep(2 * time.Millisecond) // a time must fit between the two commits
	s.upload(13, "since the snapshot")
	s.run(5, "backup")
	s.run(0, "recover --in-place --at "+timeAfter(s.later))
	s.requireResumed(s.laterData)
}

func TestAHostThatWentBackRollsBackFurther(t *testing.T) {
	s := newSnapshotDay(t, "directory")
	s.run(0, s.undo())
	s.requireResumed(s.goodData)
}

func TestAHostThatWentBackResumesFromTheJournalOfItsTarget(t *testing.T) {
	testkit.Long(t, "a live backup polls")
	for _, hasCommitted := range []bool{false, true} {
		s := &snapshotDay{badDay: newBadDay(t, "directory")}
		goBack := s.commitToJournal("a", "repo")
		s.later, s.laterData = s.lastTID(), s.read(s.data)
		goBack()

		at := "latest"
		if hasCommitted {
			s.upload(13, "since the snapshot")
			s.run(5, "backup")
			s.run(5, "recover --in-place --at latest")
			at = s.later.String()
		}
		s.run(0, "recover --in-place --at "+at)
		s.requireResumed(s.laterData)
	}
}

func TestARepositoryThatAloneWentBackContinuesItsTarget(t *testing.T) {
	s := newBadDay(t, "directory")
	goBack := s.snapshot("repo")
	s.run(0, "backup")
	goBack()
	s.upload(12, "in no backup")
	own := s.read(s.data)

	s.run(0, "recover --in-place --at latest")
	testkit.RequireSame(t, own, s.read(s.data))
	s.requireRecovered("-r READ")
}

func TestTheSameCommandFinishesTheReturnFromASnapshot(t *testing.T) {
	points := []string{"commits saved", "rollback planned", "renamed", "recovered in place", "expiring", "expired",
		"rollback pending", "in quarantine", "history continued", "rollback recorded", "rollback shipped"}
	for _, point := range testkit.Size([]string{"expiring", "in quarantine"}, points) {
		for _, keepsTarget := range []bool{true, false} {
			if keepsTarget && strings.Contains("rollback pending, rollback recorded", point) ||
				!keepsTarget && point == "renamed" {
				continue
			}
			t.Run(point, func(t *testing.T) {
				s := newSnapshotDay(t, "directory")
				s.upload(13, "since the snapshot")
				at, state := s.lastTID(), s.read(s.data)
				if keepsTarget {
					at, state = s.later, s.laterData
				}
				killAt(t, point, "recover --in-place --at "+at.String())
				s.run(0, "recover --in-place --at "+at.String())
				s.requireResumed(state)
			})
		}
	}
}

func TestEachDatabaseOfAHostThatWentBackKeepsItsOwnLatestState(t *testing.T) {
	inEmptyDirectory(t, "host", "host/main", "host/main/repo", "host/other", "host/other/repo", "main", "other")
	config := "storages:\n"
	for _, name := range []string{"main", "other"} {
		config += fmt.Sprintf("  %s: {data: host/%[1]s/Data.fs, repository: host/%[1]s/repo, targets: [%[1]s]}\n",
			name)
		require.NoError(t, grow("host/"+name+"/Data.fs", true, 1, 100, "2024-03-01T10:00:00Z", false))
	}
	require.NoError(t, os.WriteFile("site.yaml", []byte(config), 0o600))
	t.Setenv("ZODBREPL_CONFIG", "site.yaml")
	said(t, 0, "backup")

	goBack := (&offsite{blobSite: blobSite{t: t}}).snapshot("host")
	require.NoError(t, grow("host/main/Data.fs", false, 1, 100, "2024-03-01T10:10:00Z", false))
	require.NoError(t, grow("host/other/Data.fs", false, 1, 100, "2024-03-01T10:20:00Z", false))
	said(t, 0, "backup")
	main, other := sizeOfData(t, "host/main"), sizeOfData(t, "host/other")
	goBack()

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ctx = crashpoint.With(ctx, func(point string) {
		if point == "recovered in place" {
			interrupt()
		}
	})
	const line = "recover --in-place --at latest"
	require.NotZero(t, runUntil(ctx, strings.Fields("zodbrepl "+line), io.Discard, io.Discard))
	said(t, 0, line)
	requireCutAt(t, main, "host/main")
	requireCutAt(t, other, "host/other")
	said(t, 0, "backup")
}
