package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

// badDay is a contentSite whose last two commits are to be undone: an upload that is backed up, and the removal of the
// page, which is not. The standby in b/ has the upload.
type badDay struct {
	*contentSite
	good, last       filestorage.TID
	goodData, atLast []byte
	goodBlobs        []string
}

const asStandby = " B --from READ --node-name b"

func newBadDay(t *testing.T, kind string) *badDay {
	s := &badDay{contentSite: newContentSite(t, kind)}
	s.configure("targets: ['WRITE']\nfrom: 'READ'")
	require.NoError(t, os.RemoveAll(filepath.Dir(filepath.Join(s.blobs, filestorage.Bushy.Path(1001, 0))))) // unused
	s.good, s.goodData, s.goodBlobs = s.g.LastTID(), s.read(s.data), blobsIn(t, s.blobs)
	restoretest.CommitBlobs(t, s.g, s.blobs, 11)
	s.run(0, "backup")
	s.run(0, "watch --once"+asStandby)
	s.last = s.store(graphtest.SmallTree(docsOID, "a.pdf", fileOID))
	s.atLast = s.read(s.data)
	require.NoError(t, s.g.Close())
	return s
}

func (s *badDay) undo() string { return "recover --in-place --at " + s.good.String() }

// killAt runs a command line up to a crash point.
func killAt(t *testing.T, point, line string) {
	t.Helper()
	diesAt(t, point, func(ctx context.Context) {
		runUntil(ctx, strings.Fields("zodbrepl "+line), io.Discard, io.Discard)
	})
}

// requireUndone requires the good state on the master and in the target, the undone one in the backups, and no file
// that a person would have to remove.
func (s *badDay) requireUndone() {
	s.t.Helper()
	requireExpired(s.t, s.goodData, s.data)
	require.Equal(s.t, s.goodBlobs, blobsIn(s.t, s.blobs))
	s.requireRecovered("-r READ")
	dir := s.t.TempDir()
	s.run(0, fmt.Sprintf("recover -r READ --at %s -o %s/Data.fs --blobs %s/blobs", s.last, dir, dir))
	testkit.RequireSame(s.t, s.atLast, s.read(dir+"/Data.fs"))

	aside, _ := filepath.Glob("a/*replaced*")
	require.Empty(s.t, aside)
	require.Empty(s.t, s.stored(`\.quarantine$`))
	s.requireNoRecords()
}

func (s *badDay) requireFollowing() {
	s.t.Helper()
	s.upload(20, "after the rollback")
	s.run(0, "backup")
	s.run(0, "watch --once"+asStandby)
	require.True(s.t, same(s.t, s.data, "b/Data.fs"))
}

func TestARecoveryInPlaceUndoesTheLastCommitsAndTheStandbyFollows(t *testing.T) {
	for _, kind := range testkit.Size([]string{"encrypted directory"}, offsiteKinds) {
		t.Run(kind, func(t *testing.T) {
			s := newBadDay(t, kind)
			server, err := filestorage.AcquireLock(s.data)
			require.NoError(t, err)
			require.Contains(t, s.run(75, s.undo()), "stop ZEO")
			require.Regexp(t, `(?s)to undo: 2 transactions.*/docs/page .*deleted by`, s.run(0, s.undo()+" --dry-run"))
			require.NoError(t, checkJSON("recover", []byte(s.run(0, s.undo()+" --dry-run --json"))))
			require.NoError(t, server.Release())
			testkit.RequireSame(t, s.atLast, s.read(s.data))

			report := s.run(0, s.undo())
			require.Regexp(t, `(?s)^to undo: 2 transactions.*/docs/page .*\nrecovered `, report)
			require.Regexp(t, `the standbys \(b\) follow by themselves`, report)
			s.requireUndone()
			require.Contains(t, s.run(0, "status"), "has not followed the rollback yet")
			s.run(0, "check")
			require.Contains(t, s.run(0, "watch --once"+asStandby), "followed a rollback")
			saved := "b/Data.fs.diverged-" + s.good.String()
			require.Contains(t, string(s.read(saved+".txt")), "these transactions changed")
			require.Len(t, blobsIn(t, saved+".blobs"), 1)
			require.Regexp(t, `note +\S+diverged-\w+ has transactions.*\n.*rm -rf`, s.run(0, "status"+asStandby))
			require.Contains(t, s.run(0, "rejoin"+asStandby), "nothing to do")
			s.requireFollowing()
			s.run(0, "check")
		})
	}
}

func TestTheSameCommandFinishesARecoveryInPlace(t *testing.T) {
	points := []string{"rollback intended", "commits saved", "rollback planned", "built", "unindexed", "renamed",
		"recovered in place", "expiring", "expired", "rollback pending", "rollback recorded", "rollback shipped"}
	for _, point := range testkit.Size([]string{"renamed", "expiring", "rollback shipped"}, points) {
		t.Run(point, func(t *testing.T) {
			s := newBadDay(t, "directory")
			s.good = s.lastButOne()
			const line = "recover --in-place --at before:latest"
			killAt(t, point, line)
			s.run(0, line)
			s.requireUndone()
			require.Len(t, s.stored(`\.fsz$`), 2)
		})
	}
}

func TestTheSameCommandKeepsTheCommitsOfAServerThatStartedAfterAnInterruption(t *testing.T) {
	s := newBadDay(t, "directory")
	killAt(t, "recovered in place", s.undo())
	s.upload(12, "after a reboot")
	own := s.read(s.data)
	s.run(5, "backup")

	s.run(3, s.undo()+" --dry-run")
	require.Contains(t, s.run(3, s.undo()), "has commits that were made since")
	requireExpired(t, own, s.data)
	s.requireRecovered("-r READ")
	require.NoFileExists(t, s.data+rollback.IntentExt)
}

// lastButOne makes the state before the last commit the good one.
func (s *badDay) lastButOne() filestorage.TID {
	s.goodData, s.goodBlobs = s.read("b/Data.fs"), blobsIn(s.t, s.blobs)
	tid, err := datafs.LastTID(s.t.Context(), "b/Data.fs")
	require.NoError(s.t, err)
	return tid
}

// timedSites configures databases whose commits are at 10:00, 10:10 and 10:20. It returns the size of each file after
// the first one.
func timedSites(t *testing.T, names ...string) (size int64) {
	inEmptyDirectory(t)
	config := "storages:\n"
	for _, name := range names {
		require.NoError(t, errors.Join(os.Mkdir(name, 0o750), os.Mkdir(name+"/repo", 0o750)))
		config += fmt.Sprintf("  %s: {data: %[1]s/Data.fs, repository: %[1]s/repo}\n", name)
		for i := range 3 {
			require.NoError(t, grow(name+"/Data.fs", i == 0, 1, 100, fmt.Sprintf("2024-03-01T10:%d0:00Z", i), false))
			if i == 0 {
				size = sizeOfData(t, name)
			}
		}
	}
	require.NoError(t, os.WriteFile("site.yaml", []byte(config), 0o600))
	t.Setenv("ZODBREPL_CONFIG", "site.yaml")
	t.Setenv("ZODBREPL_NOW", "2024-03-01T11:05:00Z")
	said(t, 0, "backup")
	return size
}

func sizeOfData(t *testing.T, dir string) int64 {
	fi, err := os.Stat(dir + "/Data.fs")
	require.NoError(t, err)
	return fi.Size()
}

// requireCutAt requires that only empty transactions follow a position of the Data.fs in a directory.
func requireCutAt(t *testing.T, position int64, dir string) {
	t.Helper()
	content, err := os.ReadFile(dir + "/Data.fs")
	require.NoError(t, err)
	requireExpired(t, content[:position], dir+"/Data.fs")
}

func TestARelativeTimeMeansTheSameAfterAnInterruptionInEachDatabase(t *testing.T) {
	args := []string{"zodbrepl", "recover", "--in-place", "--at", "1 hour ago"}
	for _, names := range [][]string{{"main"}, {"main", "other"}} {
		want := timedSites(t, names...)
		ctx, interrupt := context.WithCancel(t.Context())
		ctx = crashpoint.With(ctx, func(point string) {
			if point == "recovered in place" {
				interrupt()
			}
		})
		require.NotZero(t, runUntil(ctx, args, io.Discard, io.Discard))
		interrupt()

		t.Setenv("ZODBREPL_NOW", "2024-03-01T11:15:00Z")
		require.Contains(t, outputOf(t, args[1:]...), "continuing an interrupted recovery")
		for _, name := range names {
			requireCutAt(t, want, name)
		}
		said(t, 0, "backup")
	}
}

func TestNoDatabaseIsRecoveredInPlaceWhileTheServerOfAnotherRuns(t *testing.T) {
	first := timedSites(t, "main", "other")
	server, err := filestorage.AcquireLock("other/Data.fs")
	require.NoError(t, err)
	defer server.Release()

	require.Contains(t, said(t, 75, "recover --in-place --at 10:05"), "database other")
	require.Greater(t, sizeOfData(t, "main"), first)
	require.NoFileExists(t, "main/Data.fs"+rollback.IntentExt)
	said(t, 2, "recover --in-place --at before:latest")
	said(t, 0, "recover --in-place --at 10:05 --storage main")
	requireCutAt(t, first, "main")
}

func TestARecoveryInPlaceRefusesWithoutAChange(t *testing.T) {
	s := newBadDay(t, "directory")
	for line, code := range map[string]int{"-o a/Data.fs": 2, "--blobs a/blobs": 2, "--stdout": 2, "--if-missing": 2,
		"-r b/repo": 2, "--at teatime": 2, "--at 2001-01-01": 6, "--at name:none": 6} {
		s.run(code, "recover --in-place "+line)
	}
	testkit.RequireSame(t, s.atLast, s.read(s.data))
	require.NoFileExists(t, s.data+rollback.IntentExt)

	s.blobSite = blobSite{t, "b/Data.fs", "b/blobs", plainBlob}
	s.configure("targets: ['WRITE']\nfrom: 'READ'\nnode-name: b")
	require.Contains(t, s.run(3, s.undo()), "is a standby")
	require.NoError(t, errors.Join(os.RemoveAll("b"), os.Mkdir("b", 0o750)))
	require.Contains(t, s.run(3, "recover --in-place --at latest"), "another master")
	require.NoFileExists(t, s.data)
}

func TestARecoveryInPlaceRestoresALostDiskWithoutARollback(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, "backup")
	blobs := blobsIn(t, s.blobs)
	for _, lost := range [][]string{{"a"}, {"a/blobs"}, {"a", "repo"}} {
		state := s.read(s.data)
		for _, dir := range lost {
			require.NoError(t, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o750)))
		}
		require.NotRegexp(t, "rollback is|rejoin", s.run(0, "recover --in-place --at latest"), lost)
		if lost[0] == "a" { // commits after the last backup may be lost
			requireExpired(t, state, s.data)
		} else {
			testkit.RequireSame(t, state, s.read(s.data))
		}
		require.Equal(t, blobs, blobsIn(t, s.blobs))
		s.run(0, "watch --once"+asStandby)
	}
	s.requireFollowing()
}

func TestARecoveryInPlaceKeepsTheCommitsThatCannotBeBackedUp(t *testing.T) {
	s := newBadDay(t, "directory")
	require.NoError(t, os.Remove(s.upload(12, "lost before its backup")))
	own := s.read(s.data)
	refusal := s.run(5, s.undo())
	testkit.RequireSame(t, own, s.read(s.data))
	require.NoFileExists(t, s.data+rollback.IntentExt)

	s.run(0, stepIn(t, refusal, "recover --discard"))
	requireExpired(t, s.goodData, s.data)
	s.requireRecovered("-r READ")
}

func TestARecoveryInPlaceSavesTheLastCommitsOfADamagedDataFS(t *testing.T) {
	s := newBadDay(t, "directory")
	restoretest.Change(t, s.data, func(b []byte) []byte { b[len(s.goodData)-20] ^= 1; return b })
	require.Contains(t, s.run(0, "recover --in-place --at latest"), "is damaged")
	requireExpired(t, s.atLast, s.data)
	s.run(0, "check")
}

func TestARecoveryInPlaceKeepsABlobWhoseBackupIsDamaged(t *testing.T) {
	s := newBadDay(t, "directory")
	s.upload(12, "the only good copy")
	s.run(0, "backup")
	tid, err := datafs.LastTID(t.Context(), s.data)
	require.NoError(t, err)
	stored := filepath.Join("repo", blob.Store.Path(1012, tid))
	require.NoError(t, errors.Join(os.Remove(stored), os.WriteFile(stored, []byte("the only good cop?"), 0o440)))

	require.Contains(t, s.run(0, s.undo()), "moved to")
	require.Equal(t, []string{"the only good copy"}, blobsIn(t, s.blobs+".replaced"))
}

func TestATargetThatIsDownGetsTheRollbackLater(t *testing.T) {
	s := newBadDay(t, "directory")
	require.NoError(t, os.Rename(s.dir, s.dir+".away"))
	require.Contains(t, s.run(1, s.undo()), "is recovered, but its backup has not reached every target")
	requireExpired(t, s.goodData, s.data)

	require.NoError(t, os.Rename(s.dir+".away", s.dir))
	s.run(0, "backup")
	s.requireFollowing()
}

func TestAStandbyThatDoesNotFollowARollbackLags(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, s.undo())
	t.Setenv("ZODBREPL_NOW", time.Now().Add(3*time.Hour).UTC().Format(time.RFC3339))
	require.Contains(t, s.run(2, "check"), "has not followed the rollback for 3h")
}

func TestTheNoticeOfAnEarlierReleaseDoesNoHarm(t *testing.T) {
	s := newBadDay(t, "directory")
	notice := fmt.Sprintf(`{"format": 1, "host": "a", "announced_at": "2024-03-01T10:00:00Z", "epoch": 1,
		"horizon_tid": %q, "given_at": "before:latest", "exact_at": %q}`, s.last, s.good)
	for _, dir := range []string{"repo", s.dir} {
		require.NoError(t, os.MkdirAll(dir+"/findings", 0o750))
		require.NoError(t, os.WriteFile(dir+"/"+rollback.ReleasedIntent, []byte(notice), 0o640))
	}
	require.Contains(t, s.run(0, "rejoin"+asStandby), "nothing to do")

	require.Contains(t, s.run(0, "recover --in-place --at before:latest"), "continuing an interrupted recovery")
	requireExpired(t, s.goodData, s.data)
	require.NoFileExists(t, "repo/"+rollback.ReleasedIntent)
	s.requireFollowing()
	s.run(0, "check")
	s.run(0, "verify -r READ")
}

func TestAStandbyThatLagsFollowsARollback(t *testing.T) {
	for _, lag := range []int{0, 1} { // before the recovery point, in commits
		s := newBadDay(t, "directory")
		if s.good = s.lastButOne(); lag > 0 {
			s.good = s.last
			s.upload(12, "undone")
		}
		s.run(0, s.undo())
		s.requireFollowing()
	}
}

func TestARollbackGoesBackBeforeAPack(t *testing.T) {
	s := newBadDay(t, "directory")
	g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, errors.Join(g.Pack(s.last), g.Close()))
	s.run(0, "backup")
	s.run(0, "watch --once"+asStandby)

	s.run(0, s.undo())
	s.requireUndone()
	s.requireFollowing()
}

func TestTheReleasedUnitsKeepRunningThroughARecoveryInPlace(t *testing.T) {
	testkit.Long(t, "a live backup and watch poll")
	s := newBadDay(t, "directory")
	live, watch := s.start("backup --live"), s.start("watch --interval 50ms"+asStandby)
	until(t, "the last commit on the standby", func() bool { return same(t, s.data, "b/Data.fs") })

	s.run(0, s.undo())
	s.requireUndone()
	s.upload(20, "after the rollback")
	until(t, "the next commit on the standby", func() bool { return same(t, s.data, "b/Data.fs") })
	require.Contains(t, s.run(0, "rejoin"+asStandby), "nothing to do")
	s.stop(watch)
	s.stop(live)
}

func TestTheServicesKeepRunningThroughARecoveryInPlace(t *testing.T) {
	testkit.Long(t, "it runs two services")
	target := t.TempDir()
	master, standby := newServedMaster(t, target).serve(), newServedStandby(t, target).serve()
	master.commit()
	good, err := datafs.LastTID(t.Context(), master.data)
	require.NoError(t, err)
	goodData, err := os.ReadFile(master.data)
	require.NoError(t, err)
	goOn := func() {
		master.commit()
		standby.awaitSameAs(master)
	}
	goOn()
	require.Contains(t, standby.must("rejoin", "--dry-run"), "nothing to do")

	require.Contains(t, master.must("recover", "--in-place", "--at", good.String()), "(bms2) follow")
	goOn()
	require.FileExists(t, standby.data+".diverged-"+good.String())
	for _, h := range []*servedHost{master, standby} {
		h.awaitCheck("ZODBREPL OK")
		require.NotRegexp(t, "(?i)roll|diverge|removed by a pack", fmt.Sprint(h.notified()))
	}
	require.Contains(t, standby.must("rejoin"), "nothing to do")

	master.must("backup", "--full")
	goOn()
	require.Contains(t, standby.must("repair"), "nothing")

	// A rollback by hand ends the live backup.
	require.NoError(t, os.WriteFile(master.data, goodData, 0o640))
	master.awaitCheck("rolled back")
	master.must("backup", "--replaced")
	goOn()
	master.awaitCheck("ZODBREPL OK")
	standby.awaitCheck("ZODBREPL OK")
	master.end()
	standby.end()
}
