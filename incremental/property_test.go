package incremental

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

// Any life: growth, packs, aborts, backups that die anywhere, a clock that jumps, logs and hints that get lost,
// promotions that leave something stale behind. After every step the repository verifies, and after every backup that
// ends the newest chain is Data.fs.
func TestAnyLifeOfARepository(t *testing.T) {
	testkit.Check(t, 12, func(rt *rapid.T) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		require.NoError(t, err)
		w := newWorldIn(t, dir)
		defer w.g.Close()
		w.zstd = rapid.Bool().Draw(rt, "zstd")
		blobs := blobsOfWorld(w)
		changes := []func(*BackupOptions){deep, full, blobs.blobs, blobs.blobs}
		if !w.zstd {
			changes = append(changes, plain)
		}
		histories := [][]byte{nil}
		node := func(*BackupOptions) {}
		clock := w.now
		jump := func(o *BackupOptions) {
			clock = clock.Add(time.Duration(rapid.IntRange(-5000, 9000).Draw(rt, "clock")) * time.Second)
			o.Now = func() time.Time { return clock }
		}
		options := func() []func(*BackupOptions) {
			return append([]func(*BackupOptions){jump, node},
				rapid.SliceOfN(rapid.SampledFrom(changes), 0, 1).Draw(rt, "options")...)
		}
		check := func() {
			if len(moments(t, w.repo)) == 0 { // at most a full that a prune was about to remove
				return
			}
			_, err := verify.Repository(t.Context(), w.repo, verify.Options{})
			require.NoError(t, err)
			repozoVerifies(t, w.repo)
			all := [][]byte{lastChain(t, w.repo)}
			if !w.zstd {
				all = append(all, repozoRecovers(t, w.repo))
			}
			for _, b := range all {
				require.True(t, slices.ContainsFunc(histories, func(h []byte) bool { return bytes.HasPrefix(h, b) }))
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"grow": func(rt *rapid.T) { w.grow(rapid.IntRange(1, 3).Draw(rt, "n")) },
			"commit a blob": func(rt *rapid.T) {
				w.grow(1) // a pack soon removes the others, and another host must recognise the history
				blobs.commit(filestorage.OID(rapid.IntRange(5, 7).Draw(rt, "oid")))
			},
			"vote and abort": func(*rapid.T) {
				txn := w.g.BeginRandom(w.rng, 2, 300)
				require.NoError(t, txn.Vote())
				_, err := w.try(jump, node)
				require.NoError(t, err)
				require.NoError(t, txn.Abort())
				histories = append(histories, w.committed())
			},
			"pack": func(*rapid.T) {
				histories = append(histories, w.committed())
				require.NoError(t, w.g.Pack(w.g.LastTID()))
				histories = append(histories, w.committed())
			},
			"backup": func(*rapid.T) {
				_, err := w.try(options()...)
				require.NoError(t, err)
				w.whole()
				repozoKnowsAll(t, w.repo)
			},
			"die": func(rt *rapid.T) {
				histories = append(histories, w.committed())
				w.dieAtNth(rapid.IntRange(1, 25).Draw(rt, "point"), options()...)
			},
			"promote": func(rt *rapid.T) {
				incs := incrementsOf(t, w.repo)
				if len(incs) == 0 {
					rt.Skip("nothing to follow")
				}
				at := incs[len(incs)-rapid.IntRange(1, min(3, len(incs))).Draw(rt, "back")]
				histories = append(histories, w.committed())
				next, promoted := w.promoteTo(at, headOf(t, w.repo).Head.Epoch+1)
				old := w.options(jump, node)
				w, node = next, promoted
				blobs.world = w
				_, err := w.try(jump, node)
				require.NoError(t, err)
				w.whole()
				_, err = Backup(t.Context(), old)
				require.ErrorIs(t, err, fault.Refused)
				w.whole()
			},
			"prune": func(rt *rapid.T) {
				w.prune(rt, rapid.SampledFrom([]int{0, 0, 1, 2, 5, 9}).Draw(rt, "point"))
				check()
			},
			"lose the hints": func(*rapid.T) { require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir))) },
			"lose the log":   func(*rapid.T) { w.byRepozo() },
			"": func(*rapid.T) {
				histories = append(histories, w.committed())
				check()
			},
		})
		_, err = w.try(jump, node)
		require.NoError(t, err)
		w.whole()
		require.Empty(t, names(t, w.repo, ".tmp"))
		_, err = w.try(jump, node, blobs.blobs)
		require.NoError(t, err)
		w.whole()
		incs := incrementsOf(t, w.repo)
		full := slices.IndexFunc(incs, func(inc repository.Increment) bool {
			return len(incs) > 0 && inc.Entry.Name == incs[len(incs)-1].Entry.Data.Chain
		})
		for b, err := range repository.AllBlobs(t.Context(), w.repo, incs[max(0, full):]) {
			require.NoError(t, err)
			require.Equal(t, blob.Stored, b.State, b.ID)
			require.NoError(t, blob.Check(t.Context(), blob.In(w.repo), b))
		}
	})
}
