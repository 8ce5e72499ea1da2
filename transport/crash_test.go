package transport

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// Every call to the target is once the last one of a run, and the next run must complete what it left.
func TestShipKilledAtEveryCallIsCompletedByTheNext(t *testing.T) {
	m := newMaster(t)
	m.backup()
	m.backup()
	m.promote()
	m.backup(full)
	total := stored(m.increments())
	for _, how := range []moment{beforeEffect, afterEffect, inTheMiddle} {
		t.Run(fmt.Sprint("killed ", how, " the call"), func(t *testing.T) {
			m.t = t
			n := testkit.Size(1+2*int(how), 1)
			for ; ; n += testkit.Size(6, 1) {
				dir := t.TempDir()
				f := &faulty{at: n, how: how, then: errDead}
				first, err := m.through(t.Context(), dir, f)
				if err == nil { // it died with the last call, or not at all
					require.Equal(t, total, first.Sent)
					m.same(dir)
					break
				}
				require.ErrorIs(t, err, errDead)
				usable(t, dir)

				second, err := m.through(t.Context(), dir, &faulty{})
				require.NoError(t, err, "call %d", n)
				m.same(dir)
				require.Equal(t, total, first.Sent+second.Sent, "call %d: nothing may travel twice", n)
				require.Subset(t, published(m.increments()), append(first.Increments, second.Increments...))
				third, err := m.through(t.Context(), dir, &faulty{})
				require.NoError(t, err)
				require.Zero(t, third.Sent+third.Resumed)
				require.Empty(t, third.Increments)
			}
			require.Greater(t, n, 3*3+4, "three increments, each put, published and created, and four other entries")
		})
	}
}

// The same with a run that dies again and again, one call later each time.
func TestShipThatDiesInEveryRunGetsThereAtLast(t *testing.T) {
	m := standard(t)
	dir := t.TempDir()
	sent, runs := int64(0), 0
	for {
		f := &faulty{at: 3 + runs, how: inTheMiddle, then: errDead}
		res, err := m.through(t.Context(), dir, f)
		sent += res.Sent
		runs++
		require.Less(t, runs, 100, "no progress")
		if err == nil {
			break
		}
		require.ErrorIs(t, err, errDead)
		usable(t, dir)
	}
	m.same(dir)
	require.Equal(t, stored(m.increments()), sent)
}

// A new target also gets the older chains of repozo, which no entry names, whenever the run before has died.
func TestTheWholeHistoryHasTheChainsOfRepozo(t *testing.T) {
	m := standard(t)
	older := m.increments()[:3]
	for _, lost := range []string{history.Dir, "hints"} {
		require.NoError(t, os.RemoveAll(m.repo.Path(lost)))
	}
	m.backup()
	total := stored(older) + stored(m.increments())
	for nth, died := 1, true; died; nth += testkit.Size(7, 3) {
		dir := t.TempDir()
		f := &faulty{at: nth, how: inTheMiddle, then: errDead}
		first, _ := m.through(t.Context(), dir, f)
		died = f.dead
		usable(t, dir)
		second := m.ship(dir)[0]
		require.Subset(t, append(first.Increments, second.Increments...), published(older))
		require.Equal(t, total, first.Sent+second.Sent, "call %d: nothing may travel twice", nth)
		m.same(dir)
	}
}

// usable requires that what is published is whole: entries only with their data, and a repository that verifies or
// holds nothing yet.
func usable(t *testing.T, dir string) {
	t.Helper()
	for _, inc := range increments(t, backend.Dir(dir)) {
		for _, f := range (&uploader{}).filesOf(*inc.Entry) {
			require.NoError(t, f.check(t.Context(), backend.Dir(dir)), "an entry is there before its data")
		}
	}
	res, err := verify.Repository(t.Context(), backend.Dir(dir), verify.Options{})
	if len(res.Chains) == 0 {
		require.ErrorIs(t, err, fault.Gap)
		require.Empty(t, res.Problems)
	} else {
		require.NoError(t, err)
	}
	require.LessOrEqual(t, len(res.Unpublished), 2*batchEntries)
}

func TestAFullTargetKeepsTheHalfThatIsResumed(t *testing.T) {
	m := newMaster(t)
	m.backup()
	m.backup()
	dir := t.TempDir()
	size := m.increments()[0].Entry.Data.StoredSize
	f := &faulty{how: inTheMiddle, then: errFull}
	f.before = func(call string) {
		if isPutOf(call, m.increments()[0].File) {
			f.at = f.calls + 1
		}
	}
	res, err := m.through(t.Context(), dir, f)
	require.ErrorIs(t, err, errFull)
	require.Contains(t, res.Error, "no space left")
	arrived := stored(m.increments()) - size + size/2 // the other increment travels beside it
	require.Equal(t, arrived, res.Sent)
	usable(t, dir)
	second := m.ship(dir)[0]
	require.Equal(t, arrived, second.Resumed)
	require.Equal(t, size-size/2, second.Sent)
	m.same(dir)
}

// A power failure may leave anything in a file that was not made durable yet.
func TestAHalfThatAPowerFailureSpoiltIsNotTrusted(t *testing.T) {
	m := newMaster(t)
	m.backup()
	inc := m.increments()[0]
	whole, err := os.ReadFile(m.repo.Path(inc.File))
	require.NoError(t, err)
	for name, spoil := range map[string]func(b []byte) []byte{
		"zeros":          func(b []byte) []byte { return make([]byte, len(b)) },
		"one bit":        func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"something more": func(b []byte) []byte { return append(b, "more"...) },
		"nothing":        func(b []byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			m.t = t
			dir := backend.Dir(t.TempDir())
			temp := ""
			f := &faulty{how: inTheMiddle, then: errDead}
			f.before = func(call string) {
				if isPutOf(call, inc.File) && temp == "" {
					temp, f.at = dir.Path(call[len("put "):]+".tmp"), f.calls+1
				}
			}
			_, err := m.through(t.Context(), string(dir), f)
			require.ErrorIs(t, err, errDead)
			require.NotEmpty(t, temp)
			require.NoError(t, os.WriteFile(temp, spoil([]byte(string(whole))), 0o644))
			m.ship(string(dir))
			m.same(string(dir))
		})
	}
}

// A run that was killed leaves its lock with its id in it. The next run then looks for temporary files, also in the
// log, and looks again until it could remove them.
func TestWhatAKilledShipLeftInTheLogIsRemovedByTheNext(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.ship(dir)
	locks, err := filepath.Glob(m.repo.Path("zodbrepl.ship-*.lock"))
	require.NoError(t, err)
	require.Len(t, locks, 1)
	require.NoError(t, os.WriteFile(locks[0], []byte("4194305\n"), 0o644))
	left := filepath.Join(dir, "log", "00001-0000000002.0123456789abcdef.new.tmp")
	require.NoError(t, os.WriteFile(left, []byte("{"), 0o644))

	m.backup()
	failing := &faulty{then: errFull, how: beforeEffect}
	failing.before = func(call string) {
		if strings.HasPrefix(call, "remove log/") {
			failing.at = failing.calls + 1
		}
	}
	_, err = m.through(t.Context(), dir, failing)
	require.NoError(t, err)
	require.FileExists(t, left)
	m.ship(dir)
	require.NoFileExists(t, left)
	require.Zero(t, m.cost(dir).lists.Load(), "it was removed, so nobody looks any more")
}
