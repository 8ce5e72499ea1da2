//go:build interop

package objects

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/classes"
	"zodbrepl/restore/browse/timeline"
)

// agreeOnClasses compares the search for classes with those that the unpickler of a Python asks for. It searches for
// the beginning of each class of a small database, and of some of a large one.
func agreeOnClasses(t *testing.T, dir, interpreter string) {
	t.Helper()
	data := filepath.Join(dir, "Data.fs")
	oids := map[string][]string{}
	for _, line := range python(t, interpreter, nil, "classes.py", data) {
		oid, class, _ := strings.Cut(line, " ")
		oids[class] = append(oids[class], oid)
	}
	all := slices.Sorted(maps.Keys(oids))
	require.Greater(t, len(all), 10)

	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, class := range all[:min(len(all), testkit.Size(10, 50))] {
		name := classes.Name{Text: strings.TrimSuffix(class[:1+random.IntN(len(class))], ".")}
		want := maps.Clone(oids)
		maps.DeleteFunc(want, func(class string, _ []string) bool { return !strings.HasPrefix(class, name.Text) })
		requireUses(t, data, name, want)
	}
}

// requireUses requires that a search finds these oids for each class.
func requireUses(t *testing.T, data string, name classes.Name, want map[string][]string) {
	t.Helper()
	source := timeline.Source{Data: data, Log: slog.New(slog.DiscardHandler), Tell: func(string) {}}
	uses, err := classes.Find(t.Context(), browse.Request{Source: source}, name)
	require.NoError(t, err)
	require.NoError(t, uses.Err())

	listed := map[string][]string{}
	for _, row := range uses.Rows {
		listed[row.Class] = append(listed[row.Class], fmt.Sprintf("%016x", uint64(row.OID)))
	}
	require.Len(t, uses.Classes, len(want), name.Text)
	for _, c := range uses.Classes {
		require.Len(t, want[c.Class], c.Records, "%s, found by %s", c.Class, name.Text)

		got := slices.Compact(slices.Sorted(slices.Values(listed[c.Class])))
		if uses.Unlisted == 0 {
			require.Equal(t, want[c.Class], got, c.Class)
		} else {
			require.Subset(t, want[c.Class], got, c.Class)
		}
	}
}
