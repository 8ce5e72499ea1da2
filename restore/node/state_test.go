package node

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// zero returns the entry that begins an epoch behind another.
func zero(previous *history.Ref, lineage string) *history.Entry {
	e := &history.Entry{Format: history.Format, Lineage: lineage, Name: history.Name{Epoch: 1}, Kind: history.Begin,
		Host: "bms1", Path: "/srv/Data.fs", Node: uuid.NewString(), Created: time.Unix(1e9, 0).UTC(), Version: "test"}
	if previous != nil {
		end := boundary(300)
		e.Epoch, e.Kind, e.Previous = previous.Epoch+1, history.Promoted, previous
		e.Promotion = &history.Promotion{ID: uuid.NewString(), Boundary: &end}
	}
	return e
}

func boundary(position int64) history.Boundary {
	return history.Boundary{Position: position, LastTID: 3, EndHash: history.HashOf([]byte{byte(position)})}
}

// following is the state of a standby that has applied 300 bytes and then a promotion to epoch 2.
func following() State {
	lineage := uuid.NewString()
	begin := zero(nil, lineage)
	fork := history.Ref{Name: history.Name{Epoch: 1, Number: 7}, SHA256: history.HashOf([]byte("7"))}
	promoted := zero(&fork, lineage)
	return State{Format: StateFormat, Node: uuid.NewString(), Host: "bms2", Data: "/srv/Data.fs", Lineage: lineage,
		Role: Standby, Zeros: history.Zeros{begin, promoted},
		Applied: Applied{Boundary: repository.Boundary{Entry: promoted.Ref(), Boundary: boundary(300)}}}
}

func TestReadStateRefusesWhateverIsNotExactlyOneState(t *testing.T) {
	st := following()
	encoded := func(change func(*State)) string {
		s := st
		change(&s)
		b, err := json.Marshal(s)
		require.NoError(t, err)
		return string(b)
	}
	good := encoded(func(*State) {})
	within := func(old, replacement string) string {
		doc := strings.Replace(good, old, replacement, 1)
		require.NotEqual(t, good, doc)
		return doc
	}
	for name, doc := range map[string]string{
		"nothing":                             "",
		"null":                                "null",
		"an empty object":                     "{}",
		"half of it":                          good[:len(good)/2],
		"a list of it":                        "[" + good + "]",
		"an unknown field":                    within(`"role":"standby"`, `"role":"standby","term":2`),
		"an unknown field in what is applied": within(`"position":300`, `"position":300,"offset":300`),
		"a second one behind it":              good + good,
		"a bracket behind it":                 good + "}",
		"a role twice":                        within(`"role":"standby"`, `"role":"promoted","role":"standby"`),
		"a role twice, in other case":         within(`"role":"standby"`, `"role":"promoted","Role":"standby"`),
		"a position before the first":         encoded(func(s *State) { s.Applied.Position = 3 }),
		"a position that no file reaches":     encoded(func(s *State) { s.Applied.Position = 1<<48 + 1 }),
		"no end hash":                         encoded(func(s *State) { s.Applied.EndHash = history.Hash{} }),
		"an entry without a hash":             encoded(func(s *State) { s.Applied.Entry.SHA256 = history.Hash{} }),
		"no end hash of what comes next": encoded(func(s *State) {
			s.Next = &Applied{Boundary: repository.Boundary{Boundary: history.Boundary{Position: 400}}}
		}),
		"next to nothing, and no whole file": encoded(func(s *State) {
			s.Applied, s.Next = Applied{}, &Applied{Boundary: repository.Boundary{Boundary: boundary(400)}}
		}),
		"epochs in the wrong order": encoded(func(s *State) { s.Zeros = history.Zeros{s.Zeros[1], s.Zeros[0]} }),
		"no epoch":                  encoded(func(s *State) { s.Zeros = nil }),
		"a node without an id":      encoded(func(s *State) { s.Node = "bms2" }),
		"a promotion without an id": encoded(func(s *State) { s.Promoting = &Promoting{Epoch: 3} }),
		"a promotion to epoch 1":    encoded(func(s *State) { s.Promoting = &Promoting{ID: s.Node, Epoch: 1} }),
		"a master that is applying": encoded(func(s *State) { s.Role, s.Next = Promoted, &s.Applied }),
	} {
		t.Run(name, func(t *testing.T) {
			data := filepath.Join(t.TempDir(), "Data.fs")
			require.NoError(t, os.WriteFile(StatePath(data), []byte(doc), 0o644))
			_, ok, err := ReadState(t.Context(), data)
			require.ErrorContains(t, err, StatePath(data))
			require.False(t, ok)
			require.NotEmpty(t, fault.Next(err))
			_, err = Backup(t.Context(), incremental.BackupOptions{Data: data})
			require.ErrorContains(t, err, StatePath(data), "nor is it a master's")
		})
	}
	data := filepath.Join(t.TempDir(), "Data.fs")
	require.NoError(t, os.WriteFile(StatePath(data), []byte(good), 0o644))
	_, ok, err := ReadState(t.Context(), data)
	require.NoError(t, err)
	require.True(t, ok)
}

// While a full of a later epoch is applied, the state has the epochs that lead there. The timeline of the node ends
// with what it has.
func TestTheTimelineOfANodeEndsWithWhatIsApplied(t *testing.T) {
	st := following()
	require.Len(t, st.Line().Turns, 2)
	require.Equal(t, 2, st.Epoch())
	st.Applied.Entry = *st.Zeros[1].Previous
	require.Len(t, st.Line().Turns, 1)
	require.Equal(t, st.Zeros[0].Ref(), st.Line().Turns[0].Zero)
	require.Equal(t, 1, st.Epoch())
	require.Empty(t, State{}.Line())
}

func TestACopyOfAStateGetsAnIDOfItsOwn(t *testing.T) {
	var st State
	require.NoError(t, st.Identify(t.Context(), "/srv/Data.fs"))
	id := st.Node
	require.NotEmpty(t, id)
	require.NoError(t, st.Identify(t.Context(), "/srv/Data.fs"))
	require.Equal(t, id, st.Node)
	moved := st
	require.NoError(t, moved.Identify(t.Context(), "/srv/copy/Data.fs"))
	require.NotEqual(t, id, moved.Node)
	st.Host = "another"
	require.NoError(t, st.Identify(t.Context(), "/srv/Data.fs"))
	require.NotEqual(t, id, st.Node)
}

func TestAStatusIsNotReplacedByOneOfAnOlderEpoch(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	st := following()
	now := time.Unix(2e9, 0).UTC()
	require.NoError(t, Report(t.Context(), dir, StandbyStatusOf(st, ""), now, time.Time{}))

	old := st
	old.Applied.Entry = *st.Zeros[1].Previous
	require.ErrorIs(t, Report(t.Context(), dir, StandbyStatusOf(old, ""), now, time.Time{}), fault.Refused)
	a, err := repository.ReadStandbyStatus(t.Context(), dir, st.Node)
	require.NoError(t, err)
	require.Equal(t, 2, a.Epoch)
	st.Role = Promoted
	require.NoError(t, Report(t.Context(), dir, StandbyStatusOf(st, ""), now, time.Time{}))
}

func FuzzReadState(f *testing.F) {
	good, err := json.Marshal(following())
	require.NoError(f, err)
	f.Add(good)
	f.Add([]byte(`{}`))
	f.Add([]byte(`{"format":1,"role":"standby","lineage":""}`))
	f.Add([]byte(`{"format":1,"role":"promoted","lineage":"l","applied":{"position":4,"end_hash":"` +
		fmt.Sprintf("%064x", 4) + `"}}`))
	f.Add([]byte(`{"format":1,"role":"standby","lineage":"l","applying":{"position":-4,"whole":true}}`))
	f.Add(append(good, "{}"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		data := t.TempDir() + "/Data.fs"
		if err := os.WriteFile(StatePath(data), b, 0o644); err != nil {
			t.Fatal(err)
		}
		s, ok, err := ReadState(t.Context(), data)
		if err != nil {
			require.False(t, ok)
			require.NotEmpty(t, fault.Next(err))
			return
		}
		require.True(t, ok)
		require.True(t, s.Applied.Position >= 0 && s.Applied.validate() == nil)
		require.NoError(t, s.Write(data))
		again, _, err := ReadState(t.Context(), data)
		require.NoError(t, err)
		require.Equal(t, s.Applied.Position, again.Applied.Position)
		require.Equal(t, s.Next == nil, again.Next == nil)
	})
}
