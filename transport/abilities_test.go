package transport

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/transport/placetest"
)

// wrappedWithout returns a directory without some abilities, inside the wrappers that Open uses.
func wrappedWithout(dir string, missing backend.Abilities) backend.Place {
	return limited(backend.Answering(placetest.Without(backend.Dir(dir), missing), backend.Limits{}), 1<<40)
}

func TestAPlaceWithoutAbilitiesPassesTheContractInsideWrappers(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		dir := t.TempDir()
		open := func(name string) backend.Place {
			return wrappedWithout(filepath.Join(dir, name), backend.AllAbilities)
		}
		return placetest.Place{Place: open(""), Dir: dir, Sub: open}
	})
}

// shipWithout ships to a target without some abilities, and returns the calls that tried to change the target.
func shipWithout(t *testing.T, o ShipOptions, missing backend.Abilities) (changes []string, err error) {
	f := &faulty{}
	_, err = Ship(withPlace(t.Context(), func(p backend.Place) backend.Place {
		f.Place = placetest.Without(p, missing)
		return f
	}), o)
	return f.log, err
}

func TestNothingIsShippedToATargetWithoutExclusiveCreation(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	for _, target := range []string{"new", "proven by an earlier run"} {
		m.backup()
		changes, err := shipWithout(t, m.to(dir), backend.CanCreateExclusively)
		require.ErrorIs(t, err, backend.ErrNotExclusive, target)
		require.Empty(t, changes, target)
		m.ship(dir)
	}
}

func TestATargetThatNeitherAppendsNorRenamesGetsAllButTheDats(t *testing.T) {
	m, dir := standard(t), t.TempDir()
	for range 2 {
		_, err := shipWithout(t, m.to(dir), backend.CanAppend|backend.CanRename)
		require.NoError(t, err)
		want := tree(t, string(m.repo))
		maps.DeleteFunc(want, func(name, _ string) bool { return strings.HasSuffix(name, ".dat") })
		require.Equal(t, want, tree(t, dir))
		_, err = verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
		require.NoError(t, err)
		m.backup()
	}
}

func TestAChainOfRepozoKeepsItsDatOnATargetThatDoesNotAppend(t *testing.T) {
	old, m, dir := newMaster(t), newMaster(t), t.TempDir()
	old.backup()
	old.backup()
	m.now = old.now
	m.backup()
	chain := tree(t, string(old.repo))
	maps.DeleteFunc(chain, func(name, _ string) bool { return !repository.IsOfIncrement(name) })
	require.Len(t, chain, 3, "a full, a delta and their .dat")
	for name, content := range chain {
		require.NoError(t, os.WriteFile(m.repo.Path(name), []byte(content), 0o644))
	}
	_, err := shipWithout(t, m.to(dir), backend.CanAppend)
	require.NoError(t, err)
	require.Subset(t, tree(t, dir), chain)
}

func TestATargetThatDoesNotRenameIsNotBegunAnew(t *testing.T) {
	m, other, dir := newMaster(t), newMaster(t), t.TempDir()
	m.backup()
	other.backup()
	other.ship(dir)
	o := m.to(dir)
	o.Anew = true
	changes, err := shipWithout(t, o, backend.CanRename)
	require.ErrorIs(t, err, errors.ErrUnsupported)
	require.ErrorContains(t, err, dir+" cannot rename files, which quarantine needs")
	require.Equal(t, "ship to a new, empty target instead", fault.Next(err))
	require.Empty(t, changes)
}

func TestAPromotionReachesATargetThatDoesNotRenameAndStaleIncrementsStay(t *testing.T) {
	for _, stale := range []bool{false, true} {
		m, dir := newMaster(t), t.TempDir()
		m.backup()
		other := m.twin()
		if stale {
			m.backup()
		}
		_, err := shipWithout(t, m.to(dir), backend.CanRename|backend.CanAppend)
		require.NoError(t, err)
		before := tree(t, dir)
		other.now = m.now
		other.promote()
		other.backup()
		_, err = shipWithout(t, other.to(dir), backend.CanRename|backend.CanAppend)
		require.NoError(t, err)
		require.Subset(t, tree(t, dir), before)
		_, err = verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
		require.NoError(t, err)
	}
}

func TestAForeignFileStaysOnATargetThatDoesNotRename(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	m.backup()
	taken := m.increments()[1].File
	require.NoError(t, os.WriteFile(filepath.Join(dir, taken), []byte("foreign"), 0o644))
	_, err := shipWithout(t, m.to(dir), backend.CanRename)
	require.ErrorContains(t, err, "cannot be renamed there")
	require.Contains(t, fault.Next(err), "backup --full")
	m.backup(full)
	_, err = shipWithout(t, m.to(dir), backend.CanRename)
	require.NoError(t, err)
	require.Equal(t, "foreign", tree(t, dir)[taken])
}
