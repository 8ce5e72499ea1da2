package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/rollback"
)

const undoLatest = "recover --in-place --at before:latest"

func TestARecoveryInPlaceEndsWhenZEOMayStart(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, "backup")
	require.Contains(t, s.runUnwritable("read-only", 1, undoLatest), "start ZEO")
	require.NoFileExists(t, s.data+rollback.IntentExt)

	s.upload(12, "good")
	good := s.read(s.data)
	s.upload(13, "bad")
	require.Contains(t, s.run(0, undoLatest+" --dry-run"), "to undo: 1 ")
	s.run(0, undoLatest)
	require.NotContains(t, blobsIn(t, s.blobs), "bad")
	require.Equal(t, good, s.read(s.data)[:len(good)])
	s.requireFollowing()
}

func TestALapsedRecoveryInPlaceUndoesNoLaterBackup(t *testing.T) {
	s := newSnapshotDay(t, "directory")
	const line = "recover --in-place --at latest"
	killAt(t, "rollback shipped", line)
	lapsed := s.read(s.data + rollback.IntentExt)
	s.run(0, "backup")
	require.FileExists(t, s.data+rollback.IntentExt, "nothing was committed")

	s.upload(13, "weeks later")
	s.run(0, "backup")
	_, err := os.Stat(s.data + rollback.IntentExt)
	own := s.read(s.data)

	require.NoError(t, os.WriteFile(s.data+rollback.IntentExt, lapsed, 0o640))
	require.NoError(t, os.Remove(s.data))
	require.NotContains(t, s.run(0, line), "continuing")
	require.Equal(t, own, s.read(s.data)[:len(own)])
	require.ErrorIs(t, err, os.ErrNotExist, "the backup removes the intent")
}

func TestRejoinRemovesTheRecordsOfARecoveryInPlace(t *testing.T) {
	s := newBadDay(t, "directory")
	for _, ext := range []string{rollback.IntentExt, rollback.PendingExt} {
		require.NoError(t, os.WriteFile("b/Data.fs"+ext, []byte("{}"), 0o640))
	}
	s.run(0, "rejoin --dry-run"+asStandby)
	require.FileExists(t, "b/Data.fs"+rollback.IntentExt)
	s.run(0, "rejoin"+asStandby)
	require.NoFileExists(t, "b/Data.fs"+rollback.IntentExt)
	require.NoFileExists(t, "b/Data.fs"+rollback.PendingExt)
}

func TestARecoveryInPlaceDoesNotTakeAnEmptyTransactionForTheLatest(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, "backup")
	require.NoError(t, os.Remove(s.data))
	s.run(0, "recover --in-place --at latest") // like promote, it appends empty transactions
	own := s.read(s.data)

	s.run(3, undoLatest+" --dry-run")
	refusal := s.run(3, undoLatest)
	require.Equal(t, own, s.read(s.data))
	s.requireNoRecords()
	s.good = s.lastButOne()
	s.run(0, stepIn(t, refusal, "recover [^\n]*before:"+s.last.String()))
	requireExpired(t, s.goodData, s.data)
}

func TestCheckAdvisesABackupAfterAnUnrecordedRecoveryInPlace(t *testing.T) {
	s := newBadDay(t, "directory")
	s.run(0, "backup")
	s.runUnwritable("read-only", 1, s.undo())
	s.upload(12, "since the rollback")
	report := s.run(2, "check")
	require.Contains(t, report, "is not recorded yet")
	require.NotRegexp(t, "--replaced|replaced or rolled back", report)
	s.run(0, "backup")
	s.run(0, "check")
}
