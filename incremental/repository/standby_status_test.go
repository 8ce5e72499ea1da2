package repository

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
)

// notExactly are documents that are nearly the good one, by name.
func notExactly(good string) map[string]string {
	body := strings.TrimPrefix(strings.TrimSpace(good), "{")
	return map[string]string{
		"nothing":                    "",
		"half of it":                 good[:len(good)/2],
		"null":                       "null",
		"an empty object":            "{}",
		"a list of it":               "[" + good + "]",
		"an unknown field":           `{"extra": 1, ` + body,
		"a second one behind it":     good + good,
		"a bracket behind it":        good + "}",
		"a key twice":                `{"epoch": 1, ` + body,
		"a key twice, in other case": `{"EPOCH": 1, ` + body,
	}
}

// someStatus is that of a standby.
func someStatus() StandbyStatus {
	entry := history.Ref{Name: history.Name{Epoch: 2, Number: 7}, SHA256: history.Hash{1}}
	return StandbyStatus{Node: uuid.NewString(), Host: "bms2", Data: "/srv/zeo/Data.fs", Lineage: "l", Epoch: 2,
		Role: "standby", Boundary: Boundary{entry,
			history.Boundary{Position: 100, LastTID: 9, EndHash: history.Hash{1, 2, 3}}},
		Applied: time.Unix(5, 0).UTC(), Condition: "current", Updated: time.Unix(6, 0).UTC()}
}

func TestAStandbyStatusThatIsNotExactlyOneIsAProblem(t *testing.T) {
	good := someStatus()
	encoded := func(change func(*StandbyStatus)) string {
		a := good
		change(&a)
		b, err := json.Marshal(a)
		require.NoError(t, err)
		return string(b)
	}
	docs := notExactly(encoded(func(*StandbyStatus) {}))
	docs["good, with an unknown field"] = docs["an unknown field"]
	docs["an unknown field twice"] = `{"a": 1, "a": 2,` + docs["an unknown field"][1:]
	docs["bytes after an unknown field"] = docs["an unknown field"] + "{}"
	delete(docs, "an unknown field")
	docs["no role"] = encoded(func(a *StandbyStatus) { a.Role = "" })
	docs["another role"] = encoded(func(a *StandbyStatus) { a.Role = "king" })
	docs["an epoch below 0"] = encoded(func(a *StandbyStatus) { a.Epoch = -1 })
	docs["a position before the first transaction"] = encoded(func(a *StandbyStatus) { a.Position = 3 })
	docs["a position that no FileStorage reaches"] = encoded(func(a *StandbyStatus) { a.Position = 1<<48 + 1 })
	docs["no end hash"] = encoded(func(a *StandbyStatus) { a.EndHash = history.Hash{} })
	docs["of another node"] = encoded(func(a *StandbyStatus) { a.Node = uuid.NewString() })
	docs["good"] = encoded(func(*StandbyStatus) {})
	docs["good, and nothing applied so far"] = encoded(func(a *StandbyStatus) {
		a.Lineage, a.Epoch, a.Boundary = "", 0, Boundary{}
	})
	for name, doc := range docs {
		t.Run(name, func(t *testing.T) {
			dir := backend.Dir(t.TempDir())
			require.NoError(t, os.Mkdir(dir.Path(layout.StandbyDir), 0o755))
			writeFile(t, dir.Path(good.name()), doc)
			statuses, problems, err := ReadStandbyStatuses(t.Context(), dir)
			require.NoError(t, err)
			require.Len(t, append(problems, make([]Problem, len(statuses))...), 1)
			require.Equal(t, strings.HasPrefix(name, "good"), len(statuses) == 1)
		})
	}
}

func TestStandbyStatuses(t *testing.T) {
	dir := backend.Dir(t.TempDir())
	statuses, problems, err := ReadStandbyStatuses(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, append(problems, make([]Problem, len(statuses))...), "no standby has ever followed it")
	a, other := someStatus(), someStatus()
	other.Host, other.Data = "../b ms/3\n", "/elsewhere"
	for _, x := range []StandbyStatus{a, other, a} {
		require.NoError(t, WriteStandbyStatus(t.Context(), dir, x))
	}
	broken := uuid.NewString()
	writeFile(t, dir.Path(layout.StandbyDir+"/"+broken), "{")
	writeFile(t, dir.Path(layout.StandbyDir+"/"+a.Node+".tmp"), "{")
	statuses, problems, err = ReadStandbyStatuses(t.Context(), dir)
	require.NoError(t, err)
	require.ElementsMatch(t, []StandbyStatus{a, other}, statuses)
	require.Len(t, problems, 1)
	require.Equal(t, layout.StandbyDir+"/"+broken, problems[0].File)
}

func TestAStatusThatEndsWithAnEmptyLineIsRead(t *testing.T) { // as releases 1.0 to 1.2 wrote it
	dir, want := backend.Dir(t.TempDir()), someStatus()
	b, err := json.MarshalIndent(want, "", "  ")
	require.NoError(t, err)
	require.NoError(t, backend.WriteFile(t.Context(), dir, want.name(), append(b, "\n\n"...)))

	got, err := ReadStandbyStatus(t.Context(), dir, want.Node)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestARetiredStatusCountsAsAbsent(t *testing.T) {
	for name, members := range map[string]string{
		"of today":       "",
		"of release 1.2": `"host":"retired","role":"promoted","condition_name":"older-release",`,
	} {
		t.Run(name, func(t *testing.T) {
			dir, a := backend.Dir(t.TempDir()), someStatus()
			stored := `{"node":"` + a.Node + `",` + members + `"retired_at":"2026-03-01T12:00:00Z"}` + "\n"
			require.NoError(t, backend.WriteFile(t.Context(), dir, a.name(), []byte(stored)))

			_, err := ReadStandbyStatus(t.Context(), dir, a.Node)
			require.ErrorIs(t, err, ErrRetired)
			statuses, problems, err := ReadStandbyStatuses(t.Context(), dir)
			require.NoError(t, err)
			require.Empty(t, statuses)
			require.Empty(t, problems)
		})
	}
}
