package transport

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

// withBlobs commits a blob, and returns the option that backs it up.
func (m *master) withBlobs() func(*incremental.BackupOptions) {
	dir := filepath.Join(filepath.Dir(m.g.Path()), "blobs")
	restoretest.CommitBlobs(m.t, m.g, dir, 5001)
	return func(o *incremental.BackupOptions) { o.Blobs.Directory = dir }
}

func TestAFullIsShippedAfterTheNewestEntryWasLostEverywhere(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup(m.withBlobs())
	lost := m.backup(m.withBlobs())
	m.ship(dir)
	for _, where := range []backend.Dir{m.repo, backend.Dir(dir)} {
		require.NoError(t, os.Remove(where.Path(lost.Entry.Path())))
	}
	m.backup(m.withBlobs(), full)
	m.ship(dir)
	m.same(dir)
}

func TestAShipmentThatWaitsForAnotherHostIsNoFailedVerification(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	m.backup(m.withBlobs())
	put(t, backend.Dir(dir), m.increments()[1].Entry.Data.Blobs.File)
	_, err := Ship(t.Context(), m.to(dir))
	require.Equal(t, 75, fault.ExitCode(err), err)
	m.later(publishing)
	m.ship(dir)
}

func TestTheBlobListOfAStaleIncrementMakesRoomAtOnce(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup(m.withBlobs())
	promoted := m.twin()
	stale := m.backup(m.withBlobs())
	m.ship(dir)
	promoted.promote()
	require.Equal(t, stale.File, promoted.backup(promoted.withBlobs()).File)
	promoted.ship(dir)
	_, err := verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
	require.NoError(t, err)
}

func TestVerifyWarnsOfTheDamagedBlobListOfAStaleIncrement(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	promoted := m.twin()
	m.backup(m.withBlobs())
	m.ship(dir)
	promoted.now = m.now
	promoted.promote()
	promoted.backup()
	_, err := shipWithout(t, promoted.to(dir), backend.CanRename|backend.CanAppend)
	require.NoError(t, err)
	list := m.increments()[1].Entry.Data.Blobs.File
	require.NoError(t, os.Truncate(filepath.Join(dir, list), 9))
	res, err := verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
	require.NoError(t, err)
	require.Contains(t, strings.Join(res.Warnings, "\n"), list)
}

func TestAJournalStaysOnATargetThatDoesNotRename(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	old := m.g.Size()
	journal := m.commitLive(dir, 2)
	m.goBack(old)
	m.backup()
	o := m.to(dir)
	o.Replaced = true
	changes, err := shipWithout(t, o, backend.CanRename)
	require.ErrorContains(t, err, "which quarantine needs")
	require.Equal(t, "ship to a new, empty target instead", fault.Next(err))
	require.NotContains(t, changes, "rename "+journal)
	require.Contains(t, tree(t, dir), journal)
}

func TestQuarantineChangesNothingWhereFilesCannotBeRenamed(t *testing.T) {
	m := newMaster(t)
	m.backup()
	delta := m.backup().File
	before := tree(t, string(m.repo))
	_, err := repository.Quarantine(t.Context(), wrappedWithout(string(m.repo), backend.CanRename), delta)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	require.Equal(t, before, tree(t, string(m.repo)))
}
