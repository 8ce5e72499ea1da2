//go:build interop

package interop

import (
	"encoding/hex"
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
)

// TestAnIncrementListsTheBlobs that is_blob_record of ZODB finds, through zc.zlibstorage too, and no others.
func TestAnIncrementListsTheBlobs(t *testing.T) {
	t.Parallel()
	p := newPeer(t, ".venv")
	found := 0
	for _, name := range fixturetest.Names(t) {
		facts := fixturetest.Facts(t, name)
		if facts.Error != nil || facts.RefusedByToday != "" || facts.Check != nil || strings.HasPrefix(name, "bad-") {
			continue
		}
		var want []string
		for _, txn := range facts.Transactions {
			for _, r := range txn.Records {
				if r.IsBlob {
					want = append(want, r.OID.String()+" "+r.TID.String()+" elsewhere")
				}
			}
		}
		for _, by := range []string{"us", "the real repozo"} {
			t.Run(name+" backed up by "+by, func(t *testing.T) {
				repo, data := t.TempDir(), fixturetest.Copy(t, name)
				if by != "us" { // zodbrepl lists them later
					require.Zero(t, p.repozo("2024-01-01-00-00-00", "-Bz", "-r", repo, "-f", data).Code)
				}
				zodbrepl(t, "backup", "--no-blobs", "-f", data, "-r", repo)
				lists, err := filepath.Glob(filepath.Join(repo, "*.blobs"))
				require.NoError(t, err)
				var got []string
				if len(want) > 0 {
					require.Len(t, lists, 1)
					text, err := exec.Command("gzip", "-dc", lists[0]).Output()
					require.NoError(t, err)
					got = strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
				} else {
					require.Empty(t, lists)
				}
				slices.Sort(want)
				require.Equal(t, want, got)
				found += len(want)
			})
		}
	}
	require.NotZero(t, found)
}

// TestBlobsAreBackedUpBesideZODB, which commits, undoes, aborts and packs them meanwhile. Each blob that any backup
// has is the one that ZODB wrote. One that no backup has was packed away, and no later full names it.
func TestBlobsAreBackedUpBesideZODB(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		for _, keep := range []bool{true, false} {
			site, repo, there := t.TempDir(), backend.Dir(t.TempDir()), backend.Dir(t.TempDir())
			data, blobs := filepath.Join(site, "Data.fs"), filepath.Join(site, "blobs")
			p.grow(data, "plain")
			backup := func(args ...string) {
				zodbrepl(t, append([]string{"backup", "-f", data, "-r", string(repo), "--blobs", blobs, "--target",
					string(there)}, args...)...)
			}
			// The standby has another layout than the master.
			standby, standbyBlobs := filepath.Join(t.TempDir(), "Data.fs"), filepath.Join(t.TempDir(), "blobs")
			require.NoError(t, filestorage.MakeBlobDir(standbyBlobs, filestorage.Lawn))
			follow := func() {
				zodbrepl(t, "watch", "--once", "--from", string(there), "--data", standby, "--blobs", standbyBlobs)
				zodbrepl(t, "verify", "--quick", "-r", string(there), "--blobs", standbyBlobs)
			}
			written := make(map[string]string)
			for beside := 0; beside < 3 || stored(t, repo, written)[blob.Stored] <= 20; {
				done := make(chan answer, 1)
				go func() {
					var a answer
					defer func() { done <- a }() // also when the call fails
					a = p.do("write blobs", call{"data": data, "directory": blobs, "keep_old": keep,
						"seconds": testkit.Size(1, 6)})
				}()
				until(t, "there is a blob directory", func() bool {
					found, _ := filepath.Glob(blobs + "/.layout")
					return len(found) > 0
				})
				for ; len(done) == 0; beside++ {
					backup()
					follow()
				}
				a := <-done
				require.NotEmpty(t, a.Blobs)
				maps.Copy(written, a.Blobs)
			}
			backup()
			for _, dir := range []backend.Dir{repo, there} {
				states := stored(t, dir, written)
				require.Greater(t, states[blob.Stored], 20)
				require.Zero(t, states[blob.Missing]+states[blob.Elsewhere])
				t.Logf("pack-keep-old %v: %d stored, %d packed", keep, states[blob.Stored], states[blob.Packed])
				zodbrepl(t, "verify", "-r", string(dir), "--blobs", blobs)
			}
			backup("--full")
			follow()
			found := p.do("read blobs", call{"data": standby, "directory": standbyBlobs})
			require.Zero(t, found.Missing)
			require.Greater(t, len(found.Blobs), 5)
			for id, sum := range found.Blobs {
				require.Equal(t, written[id], sum, id)
			}
			repoDir, err := repository.Open(t.Context(), repo)
			require.NoError(t, err)
			chains, _, err := repoDir.Chains(t.Context())
			require.NoError(t, err)
			for b, err := range repository.AllBlobs(t.Context(), repo, chains[len(chains)-1].Increments) {
				require.NoError(t, err)
				require.Equal(t, blob.Stored, b.State)
			}
		}
	})
}

// stored compares the blobs of a repository with those that ZODB wrote, and returns how many are in each state.
func stored(t *testing.T, dir backend.Dir, written map[string]string) map[blob.State]int {
	t.Helper()
	repo, err := repository.Open(t.Context(), dir)
	require.NoError(t, err)
	past, err := repo.Past(t.Context())
	require.NoError(t, err)
	states := make(map[blob.State]int)
	for b, err := range repository.AllBlobs(t.Context(), dir, past.Increments) {
		require.NoError(t, err)
		if states[b.State]++; b.State == blob.Stored {
			require.Equal(t, written[b.OID.String()+" "+b.TID.String()], hex.EncodeToString(b.SHA256[:]))
			require.NoError(t, blob.Check(t.Context(), blob.In(dir), b))
		}
	}
	return states
}

// TestARecoveredPairIsOneForZODB at many moments: it reads each blob as it was written, and writes a new one.
func TestARecoveredPairIsOneForZODB(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		site, repo := t.TempDir(), t.TempDir()
		data, blobs := filepath.Join(site, "Data.fs"), filepath.Join(site, "blobs")
		written := make(map[string]string)
		for range 3 {
			a := p.do("write blobs", call{"data": data, "directory": blobs, "seconds": 0.5, "keep_old": true,
				"packs": false})
			maps.Copy(written, a.Blobs)
			zodbrepl(t, "backup", "-f", data, "-r", repo, "--blobs", blobs)
		}
		var tids []string
		for id := range written {
			tids = append(tids, strings.Fields(id)[1])
		}
		slices.Sort(tids)
		tids = slices.Compact(tids)
		for i := range testkit.Size(4, 12) {
			out := filepath.Join(site, []string{"bushy", "lawn"}[i%2])
			require.NoError(t, os.MkdirAll(filepath.Join(out, "blobs"), 0o755))
			require.NoError(t, os.WriteFile(filepath.Join(out, "blobs", ".layout"), []byte(filepath.Base(out)), 0o644))
			at := tids[(i*7+11)%12*(len(tids)-1)/11] // the last one first, then back and forth
			r := tryAt(t, "", "recover", "-r", repo, "-o", filepath.Join(out, "Data.fs"), "--at", at, "--blobs",
				filepath.Join(out, "blobs"), "--discard", "--json")
			require.Zero(t, r.code, r.stderr)
			var res struct {
				Blobs int `json:"blob_count"`
			}
			require.NoError(t, json.Unmarshal([]byte(r.stdout), &res))
			a := p.do("read blobs", call{"data": filepath.Join(out, "Data.fs"),
				"directory": filepath.Join(out, "blobs")})
			require.Len(t, a.Blobs, res.Blobs)
			require.Zero(t, a.Missing)
			for id, sum := range a.Blobs {
				require.Equal(t, written[id], sum, id)
			}
		}
	})
}
