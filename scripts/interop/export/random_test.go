//go:build interop

package export

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/inventory"
)

// expected is a line of random_site.py.
type expected struct {
	Path, SHA256, OID, TID, Description string
	LastTID                             string `json:"last_tid"`
	Outermost                           bool
}

func compareWithZODB(t *testing.T, python, kind string) {
	t.Parallel()
	seed, dir := testkit.Seed(t), t.TempDir()
	repo := filepath.Join(dir, "repo")
	require.NoError(t, os.Mkdir(repo, 0o700))
	var all []expected
	for line := range bytes.Lines(run(t, interpreter(t, python), "random_site.py", dir, binary, seed,
		testkit.Size(40, 150), kind)) {
		var e expected
		require.NoError(t, json.Unmarshal(line, &e))
		all = append(all, e)
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	outermost := slices.DeleteFunc(slices.Clone(all), func(e expected) bool { return !e.Outermost })
	require.NotEmpty(t, outermost)
	var listed []string
	for _, r := range ask[inventory.Removals](t, "ls", "--deleted", "-r", repo, "--scratch", dir).Removed {
		listed = append(listed, fmt.Sprint(r.Path, r.OID.String(), r.By.TID.String()))
		require.NotZero(t, r.By.TID, r.Path)
		require.False(t, r.IsMoved, r.Path)
	}
	for _, want := range outermost {
		require.Contains(t, listed, want.Path+want.OID+want.TID)
	}
	some := testkit.Size(3, 40)
	for _, want := range slices.Concat(outermost[:min(len(outermost), some)], all[:min(len(all), some)]) {
		ways := [][]any{{"--path", want.Path}, {"--oid", want.OID, "--at", want.LastTID}}
		if want.Outermost {
			ways = append(ways, []any{"--removed-in", want.TID})
		}
		for i, way := range ways {
			got := export(t, append(way, "-r", repo)...)
			require.Equal(t, want.SHA256, fmt.Sprintf("%x", sha256.Sum256(got.content)), "%v", way)
			require.Equal(t, want.OID, got.OID, "%v", way)
			if i != 1 {
				require.Equal(t, []string{want.Path, want.TID, want.Description},
					[]string{got.Path, got.Removal.TID, got.Removal.Description}, "%v", way)
			}
		}
	}
}

func TestAnExportIsThatOfZODB(t *testing.T) {
	for _, kind := range []string{"application", "zlib", "plain"}[:testkit.Size(2, 3)] {
		t.Run(kind, func(t *testing.T) { compareWithZODB(t, ".venv/bin/python", kind) })
	}
}

func TestAnExportIsThatOfZODBOnPython2(t *testing.T) {
	testkit.Long(t, "it needs Python 2")
	for python, kind := range map[string]string{"python": "plain", "python-zeo51": "application"} {
		t.Run(python, func(t *testing.T) { compareWithZODB(t, ".venv27/bin/"+python, kind) })
	}
}
