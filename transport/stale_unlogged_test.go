package transport

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// shipWithoutEntries makes a shipment that dies when the data is in place and the first entry is to be created.
func (m *master) shipWithoutEntries(dir string) {
	f := &faulty{}
	f.before = func(call string) { f.dead = f.dead || strings.HasPrefix(call, "publish "+history.Dir+"/") }
	_, err := Ship(f.under(m.t.Context()), m.to(dir))
	require.Error(m.t, err)
}

func newestFile(t *testing.T, dir string) string {
	repo, err := repository.Open(t.Context(), backend.Dir(dir))
	require.NoError(t, err)
	chains, _, err := repo.Chains(t.Context())
	require.NoError(t, err)
	return chains[len(chains)-1].Last().File
}

func TestWhatAStaleMasterHasShippedWithoutEntriesIsInQuarantine(t *testing.T) {
	for name, stale := range map[string]func(m *master){
		"a delta":       func(m *master) { m.backup() },
		"a full":        func(m *master) { m.backup(full) },
		"a later delta": func(m *master) { m.now = m.now.Add(1000 * time.Hour); m.backup() },
		"a later full":  func(m *master) { m.now = m.now.Add(1000 * time.Hour); m.backup(full) },
	} {
		t.Run(name, func(t *testing.T) {
			m, dir := newMaster(t), t.TempDir()
			m.backup()
			m.ship(dir)
			other := m.twin()
			stale(m)
			m.shipWithoutEntries(dir)
			file, before := m.increments()[1].File, tree(t, dir)
			require.Contains(t, before, file)
			other.promote()
			other.backup()
			other.backup()
			other.ship(dir)
			require.True(t, before[file] == tree(t, dir)[file+".quarantine"], "%s is not in quarantine", file)
			require.Equal(t, other.increments()[2].File, newestFile(t, dir))
		})
	}
}

// The stale master's shipment was still under way when the promotion arrived, and died.
func TestAStaleFullWithoutAnEntryDoesNotHideTheNewMastersDeltas(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	other := m.twin()
	m.backup(full)
	other.promote()
	other.now = m.now.Add(time.Hour)
	other.backup()
	other.ship(dir)
	stale := m.increments()[1]
	for _, name := range []string{string(stale.Stamp) + ".dat", stale.File} {
		require.NoError(t, os.Link(m.repo.Path(name), backend.Dir(dir).Path(name)))
	}
	require.Equal(t, other.increments()[1].File, newestFile(t, dir))
}
