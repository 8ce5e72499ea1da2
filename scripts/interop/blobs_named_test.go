//go:build interop

package interop

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// blobFiles returns the content of the blobs in a directory, by their paths in it.
func blobFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	if _, err := os.Stat(dir); err != nil {
		return files
	}
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".blob") {
			var b []byte
			b, err = os.ReadFile(filepath.Join(dir, path))
			files[path] = string(b)
		}
		return err
	}))
	return files
}

// randomSteps returns steps for blob_history in peer.py.
func randomSteps(dice *rand.Rand, n int) (steps []string) {
	kinds := []string{"store", "store", "upload", "upload", "delete", "plain", "undo", "undo", "undo", "undo",
		"undo earlier", "undo earlier", "pack"}
	for range n {
		steps = append(steps, kinds[dice.IntN(len(kinds))])
	}
	return steps
}

// The blob directory of ZODB is the truth. After each round of a random history a recovery has exactly its files, from
// our own backups and from those that the real repozo makes in turn with ours. So has a standby.
func TestEveryCommandFindsTheBlobsThatZODBHas(t *testing.T) {
	t.Parallel()
	seed := testkit.Seed(t)
	eachVersion(t, func(t *testing.T, p *peer) {
		all := [][]string{nil, {"hex"}, {"zlib"}, {"zlib", "hex"}, {"hex", "zlib"}}
		for i := range testkit.Size(2, 15) {
			wrappers := all[i%len(all)]
			dice := rand.New(rand.NewPCG(uint64(seed), uint64(i)))
			site := t.TempDir()
			at := func(names ...string) string { return filepath.Join(site, filepath.Join(names...)) }
			data, blobs, own, inTurn := at("Data.fs"), at("blobs"), mkdir(t, at("own")), mkdir(t, at("in turn"))
			// The second undo of an upload points back to a deletion, in another increment. The lasting object
			// keeps one transaction through all packs, by which a backup recognises the database.
			rounds := [][]string{{"lasting", "upload", "upload", "undo"}, {"undo"}, {"undo"}}
			for range testkit.Size(2, 9) {
				rounds = append(rounds, randomSteps(dice, 8))
			}
			for n, steps := range rounds {
				what := fmt.Sprintf("history %d through %v, after %q", i, wrappers, rounds[:n+1])
				p.do("blob history", call{"data": data, "directory": blobs, "wrappers": wrappers, "steps": steps,
					"seed": dice.Uint32()})
				want := blobFiles(t, blobs)
				now := func(second int) string { return fmt.Sprintf("2024-01-01-00-%02d-%02d", n, second) }
				require.Zero(t, p.repozo(now(0), "-B", "-r", inTurn, "-f", data).Code)
				for _, repo := range []string{own, inTurn} {
					out := filepath.Join(t.TempDir(), "Data.fs")
					zodbreplAt(t, now(30), "backup", "-f", data, "-r", repo, "--blobs", blobs)
					zodbrepl(t, "recover", "-r", repo, "-o", out, "--blobs", out+".blobs")
					require.Equal(t, want, blobFiles(t, out+".blobs"), "%s: recovered from %s", what, repo)
				}
				for range 2 { // the second run removes what a pack has removed
					zodbrepl(t, "watch", "--once", "--from", own, "--data", at("standby.fs"), "--blobs", at("standby"),
						"--blob-grace", "0s")
				}
				require.Equal(t, want, blobFiles(t, at("standby")), "%s: the standby", what)
			}
			for _, repo := range []string{own, inTurn} {
				zodbrepl(t, "verify", "-r", repo, "--blobs", blobs)
			}
			zodbrepl(t, "drill", "-r", own, "--scratch", t.TempDir())
		}
	})
}
