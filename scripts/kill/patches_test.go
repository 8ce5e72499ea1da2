package kill

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
)

// beginPatches gives the master an object that cannot be compressed, so that most packs are worth a patch, and the
// target its first patch. The writer must not run yet.
func (w *world) beginPatches() {
	g, err := fixtures.Open(w.path("master/Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(w.t, err)
	defer g.Close()
	noise := make([]byte, 0x40000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, state := range []string{"N", "B\x00\x00\x04\x00" + string(noise)} {
		txn := g.Begin("admin", "an upload", nil)
		txn.Store(fixtures.ByHand+1000, []byte("\x80\x03csite\nImage\n.\x80\x03"+state+"."))
		require.NoError(w.t, txn.Vote())
		_, err = txn.Finish()
		require.NoError(w.t, err)
	}
	backup := []string{"backup", "-f", w.path("master/Data.fs"), "-r", w.path("repo"), "--blobs",
		w.path("master/blobs"), "--codec", w.codecs[0], "--target", w.target()}
	w.run([]int{0}, backup...)
	require.NoError(w.t, keep(w.path("master/Data.fs"), w.path("history")))
	require.NoError(w.t, g.Pack(g.LastTID()))
	w.run([]int{0}, backup...)
}

// checkPatches requires that only a target that has opted in has patches, and that each gives the master's full backup
// from the files before it, also if it has no entry yet. It returns their number.
func (w *world) checkPatches(dir string) (n int) {
	names, err := increments(w.path(dir))
	require.NoError(w.t, err)
	var raw []byte
	for _, name := range names {
		name = filepath.Join(dir, name)
		if dir == "repo" || !w.patches {
			require.False(w.t, isPatch(w.path(name)), "%s is a patch", name)
			continue
		}
		raw, err = apply(raw, w.path(name))
		require.NoError(w.t, err, name)
		if isPatch(w.path(name)) {
			want, err := stored(w.path("repo/" + filepath.Base(name)))
			require.NoError(w.t, err)
			require.True(w.t, bytes.Equal(want, raw), "the patch %s does not have its base", name)
			n++
		}
	}
	return n
}

// countPatches is for a world that has settled for the last time.
func (w *world) countPatches() {
	if w.patches {
		n := w.checkPatches("shared")
		require.Positive(w.t, n, "patches in the target")
		w.tally.patches.Add(int64(n - 1)) // no kill has met the first
	}
}
