package transport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// Two hosts that both believe to be the master ship different increments of one name to one target, at the same time.
// At no moment is there a file that is neither the one nor the other; one of them wins, and the other is told.
func TestTwoHostsNeverMixTheBytesOfOneName(t *testing.T) {
	for lead := 0; lead < 12; lead += testkit.Size(2, 1) { // calls by which the one is ahead of the other
		a, dir := newMaster(t), backend.Dir(t.TempDir())
		a.backup()
		a.ship(string(dir))
		b := a.twin()
		clock := a.now
		a.backup()
		b.now = clock
		b.backup()
		name := a.increments()[1].File
		require.Equal(t, name, b.increments()[1].File)
		both := []string{tree(t, string(a.repo))[name], tree(t, string(b.repo))[name]}
		require.False(t, both[0] == both[1])
		check := func(call string) {
			got, err := os.ReadFile(dir.Path(name))
			if err == nil && string(got) != both[0] && string(got) != both[1] {
				t.Errorf("at %q: neither", call)
			}
		}
		// The calls of the two alternate, until one has ended.
		turn, ended := make(chan struct{}), [2]chan struct{}{make(chan struct{}), make(chan struct{})}
		var errs [2]error
		var wg sync.WaitGroup
		ahead := 0
		for i, m := range []*master{a, b} {
			wg.Go(func() {
				defer close(ended[i])
				_, errs[i] = m.through(context.Background(), string(dir), &faulty{before: func(call string) {
					check(call)
					switch {
					case i == 0 && ahead < lead:
						ahead++
					case i == 0:
						select {
						case turn <- struct{}{}:
						case <-ended[1]:
						}
					default:
						select {
						case <-turn:
						case <-ended[0]:
						}
					}
				}})
			})
		}
		wg.Wait()
		check("the end")
		won := 0
		if errs[0] != nil {
			won = 1
		}
		require.NoError(t, errs[won])
		lost := errs[1-won]
		require.True(t, errors.Is(lost, fault.Diverged) || errors.Is(lost, fault.Busy), "%v", lost)
		require.True(t, both[won] == tree(t, string(dir))[name])
		usable(t, string(dir))
	}
}

// put puts content under the name of an increment on a target, as a program does that is none of ours.
func put(t *testing.T, dir backend.Dir, name string) {
	t.Helper()
	require.NoError(t, os.WriteFile(dir.Path(name), []byte("something else"), 0o644))
}

// later changes what the repository remembers as if that time had passed.
func (m *master) later(d time.Duration) {
	m.t.Helper()
	notes, err := os.ReadDir(m.repo.Path("hints"))
	require.NoError(m.t, err)
	for _, e := range notes {
		path := m.repo.Path("hints/" + e.Name())
		content, err := os.ReadFile(path)
		require.NoError(m.t, err)
		var hint map[string]json.RawMessage
		var seen time.Time
		if json.Unmarshal(content, &hint) != nil || json.Unmarshal(hint["seen_at"], &seen) != nil {
			continue
		}
		hint["seen_at"], err = json.Marshal(seen.Add(-d))
		require.NoError(m.t, err)
		content, err = json.Marshal(hint)
		require.NoError(m.t, err)
		require.NoError(m.t, os.WriteFile(path, content, 0o600))
	}
}

func TestAFileThatNoEntryNamesMakesRoomForTheIncrement(t *testing.T) {
	for _, first := range []bool{true, false} { // whether it is in the way of the first increment of the run
		t.Run(fmt.Sprint("of the first increment: ", first), func(t *testing.T) {
			m, dir := newMaster(t), backend.Dir(t.TempDir())
			m.backup()
			m.ship(string(dir))
			m.backup()
			if !first {
				m.backup()
			}
			incs := m.increments()
			file := incs[len(incs)-1].File
			put(t, dir, file)
			for range 2 { // it may be of a host that is about to create the entry
				_, err := Ship(t.Context(), m.to(string(dir)))
				require.ErrorIs(t, err, fault.Busy)
				require.Equal(t, "something else", tree(t, string(dir))[file])
			}
			m.later(publishing)
			m.ship(string(dir))
			require.Equal(t, "something else", tree(t, string(dir))[file+".quarantine"])
			require.NoError(t, os.Remove(dir.Path(file+".quarantine")))
			m.same(string(dir))
		})
	}
}

// Two repositories that led to one history may have given two increments the same name, when a clock was set back.
func TestAnIncrementThatTheHistoryNamesIsNeverReplaced(t *testing.T) {
	m, dir := newMaster(t), t.TempDir()
	m.backup()
	m.backup()
	m.ship(dir)
	first, last := m.increments()[0], m.increments()[1].Entry.Ref()
	elsewhere := *m
	elsewhere.repo, elsewhere.now = backend.Dir(t.TempDir()), first.Stamp.Time().Add(-time.Hour)
	elsewhere.backup()
	again := elsewhere.increments()[0]
	require.Equal(t, first.File, again.File)
	e, data := *again.Entry.Entry, *again.Entry.Data
	e.Name, e.Previous, e.Lineage, e.Data = last.Next(), &last, first.Entry.Lineage, &data
	data.Chain = e.Name
	m.add(&e)
	content := tree(t, string(elsewhere.repo))[first.File]
	require.NoError(t, os.WriteFile(m.repo.Path(first.File), []byte(content), 0o644))

	before := tree(t, dir)
	_, err := Ship(t.Context(), m.to(dir))
	require.ErrorContains(t, err, first.File)
	require.ErrorContains(t, err, first.Entry.Name.String())
	require.Contains(t, fault.Next(err), "backup --full")
	require.Equal(t, before[first.File], tree(t, dir)[first.File])

	m.backup(full) // as the error says
	require.Equal(t, published(m.increments()[3:]), m.ship(dir)[0].Increments)
	require.Equal(t, before[first.File], tree(t, dir)[first.File])
}
