package transport

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
)

// name gives a name to the last commit.
func (m *master) name(name string) repository.NamedMoment {
	m.t.Helper()
	named, err := repository.GiveName(m.t.Context(), m.repo, repository.NamedMoment{Name: name, TID: m.g.LastTID()})
	require.NoError(m.t, err)
	return named
}

func (m *master) drop(named repository.NamedMoment) {
	m.t.Helper()
	require.NoError(m.t, repository.DropName(m.t.Context(), m.repo, named.ID))
}

func namesIn(t *testing.T, dir string) []repository.NamedMoment {
	t.Helper()
	names, err := repository.ReadNames(t.Context(), backend.Dir(dir))
	require.NoError(t, err)
	return names
}

func TestNamesCostNothingUntilTheyChange(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.promote()
	m.backup()
	m.ship(dir)
	without := m.cost(dir).calls.Load()
	named := m.name("a")
	for _, want := range [][]repository.NamedMoment{{named}, nil} {
		require.EqualValues(t, 1, m.cost(dir).lists.Load())
		require.Equal(t, want, namesIn(t, dir))
		quiet := m.cost(dir)
		require.Equal(t, without, quiet.calls.Load())
		require.Zero(t, quiet.lists.Load())
		m.drop(named)
	}
}

func TestNamesAreOnlyEverCreatedOnATarget(t *testing.T) {
	m, dir := standard(t), t.TempDir()
	named := m.name("secret")
	for range 2 {
		changes, err := shipWithout(t, m.to(dir), backend.CanAppend|backend.CanRename)
		require.NoError(t, err)
		changes = slices.DeleteFunc(changes, func(c string) bool { return !strings.Contains(c, "names/") })
		require.Len(t, changes, 1)
		require.Regexp(t, `^create names/[0-9a-f]{64}(\.dropped)?$`, changes[0])
		m.drop(named)
	}
}

// At no point may a prune of the target find the old chain without a name and a newer chain beside it.
func TestShipKilledAtEveryCallLeavesANamedMomentProtected(t *testing.T) {
	m, before := newMaster(t), t.TempDir()
	m.backup()
	old := m.name("a")
	m.ship(before)
	m.drop(old)
	again := m.name("a")
	last := m.backup(full).File
	for n := 1; ; n++ {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, os.DirFS(before)))
		_, err := m.through(t.Context(), dir, &faulty{at: n, how: afterEffect, then: errDead})
		require.NotEmpty(t, namesIn(t, dir), "call %d", n)
		if _, has := tree(t, dir)[last]; has {
			require.Contains(t, namesIn(t, dir), again, "call %d", n)
		}
		m.ship(dir)
		require.Equal(t, []repository.NamedMoment{again}, namesIn(t, dir), "call %d", n)
		if err == nil {
			require.Greater(t, n, 5)
			return
		}
	}
}

func TestANameThatCannotBeShippedHoldsBackNoIncrement(t *testing.T) {
	m, dir := standard(t), t.TempDir()
	damaged, good := m.name("a"), m.name("b")
	require.NoError(t, os.WriteFile(m.repo.Path(damaged.File()), []byte("{}"), 0o600))
	for range 2 { // until it is repaired
		_, err := Ship(t.Context(), m.to(dir))
		require.ErrorIs(t, err, ErrNames)
		require.Len(t, increments(t, backend.Dir(dir)), len(m.increments()))
		require.Equal(t, []repository.NamedMoment{good}, namesIn(t, dir))
	}
}

func TestATargetGetsLostNamesAgainWithTheNextFullBackup(t *testing.T) {
	m, dir := standard(t), t.TempDir()
	named := m.name("a")
	m.ship(dir)
	require.NoError(t, os.Remove(backend.Dir(dir).Path(named.File())))
	m.backup(full)
	m.ship(dir)
	require.Equal(t, []repository.NamedMoment{named}, namesIn(t, dir))
}
