package incremental

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/testing/testkit"
)

// overwrite commits revisions of one object: a pack removes all but the last.
func (w *world) overwrite(n int) {
	w.t.Helper()
	for i := range n {
		w.now = w.now.Add(1e9)
		_, err := w.g.Commit("admin", "again", fixtures.Record{OID: 7, Data: []byte{byte(i)}})
		require.NoError(w.t, err)
	}
}

// packed is a world whose Data.fs was packed after transactions that are not backed up. It returns Data.fs as it was.
func packed(t *testing.T) (*world, []byte) {
	t.Helper()
	w := newWorld(t)
	w.grow(3)
	w.backup()
	w.overwrite(5)
	before := w.committed()
	w.pack()
	return w, before
}

// saved checks that the chain before the full holds all that Data.fs had before the pack.
func (w *world) saved(res BackupResult, before []byte) {
	w.t.Helper()
	require.Equal(w.t, "full", res.Action)
	require.NotEmpty(w.t, res.OldFile)
	repo, err := repository.Open(w.t.Context(), w.repo)
	require.NoError(w.t, err)
	chains, others, err := repo.Chains(w.t.Context())
	require.NoError(w.t, err)
	require.Empty(w.t, others)
	require.Empty(w.t, chains[len(chains)-2].Problems)
	testkit.RequireSame(w.t, before, chainBytes(w.t, repo, chains[len(chains)-2]))
	w.whole()
	require.Equal(w.t, "none", w.backup().Action)
}

func TestWhatAPackRemovesIsBackedUpFromDataFsOld(t *testing.T) {
	for name, change := range map[string]func(*BackupOptions){"the pack is found": nil, "a full is asked for": full,
		"of another codec": plain} {
		t.Run(name, func(t *testing.T) {
			w, before := packed(t)
			if change == nil {
				change = func(*BackupOptions) {}
			}
			w.saved(w.backup(change), before)
		})
	}
	t.Run("the file was copied, so it is compared whole", func(t *testing.T) {
		w, before := packed(t)
		require.NoError(t, os.Remove(w.data+".old"))
		require.NoError(t, os.WriteFile(w.data+".old", before, 0o600))
		w.saved(w.backup(), before)
	})
	t.Run("the next pack removes it while it is read", func(t *testing.T) {
		w, before := packed(t)
		files := 0
		w.saved(w.backupIn(through(func(r filestorage.Reader) filestorage.Reader {
			if files++; files == 2 {
				require.NoError(t, os.Remove(w.data+".old"))
			}
			return r
		})), before)
		require.Equal(t, 2, files)
	})
	t.Run("the run dies", func(t *testing.T) {
		for nth := 1; ; nth += testkit.Size(5, 1) {
			w, before := packed(t)
			if !w.dieAtNth(nth) {
				require.Greater(t, nth, 10)
				return
			}
			res := w.backup()
			w.whole()
			repo, err := repository.Open(t.Context(), w.repo)
			require.NoError(t, err)
			chains, _, err := repo.Chains(t.Context())
			require.NoError(t, err)
			require.Len(t, chains, 2, "point %d: %+v", nth, res)
			testkit.RequireSame(t, before, chainBytes(t, repo, chains[0]))
		}
	})
}

// packedTwice is a world in which two packs have removed transactions before any increment had them. A journal has
// brought them, so recover may have given them to somebody. It returns Data.fs as it was.
func packedTwice(t *testing.T, withOld bool) (*blobWorld, []byte) {
	w := newBlobWorld(t)
	w.commit(5, 9)
	w.backup(w.blobs)
	gone := blob.ID{OID: 5, TID: w.commit(5, 6)}
	undo := w.g.Begin("admin", "undo", nil)
	undo.BackTo(5)
	w.write(blob.ID{OID: 5, TID: undo.TID()})
	require.NoError(t, undo.Vote())
	_, err := undo.Finish()
	require.NoError(t, err)
	w.overwrite(5)
	before := w.committed()
	w.writeJournal()
	w.pack()
	require.NoError(t, os.Remove(w.file(gone)))
	w.overwrite(2)
	w.pack()
	if !withOld {
		require.NoError(t, os.Remove(w.data+".old"))
	}
	return w, before
}

func TestWhatPacksRemoveIsBackedUpFromTheJournal(t *testing.T) {
	for _, withOld := range []bool{true, false} {
		w, before := packedTwice(t, withOld)
		w.saved(w.backup(w.blobs), before)
		w.complete()
	}
	for nth := 1; ; nth += testkit.Size(7, 1) { // the point at which a run dies
		w, before := packedTwice(t, false)
		if !w.dieAtNth(nth, w.blobs) {
			require.Greater(t, nth, 10)
			return
		}
		w.backup(w.blobs)
		repo, err := repository.Open(t.Context(), w.repo)
		require.NoError(t, err)
		chains, _, err := repo.Chains(t.Context())
		require.NoError(t, err)
		require.Len(t, chains, 2, "death %d", nth)
		testkit.RequireSame(t, before, chainBytes(t, repo, chains[0]))
		for id, state := range w.listed() {
			require.Equal(t, blob.Stored, state, "death %d, %s", nth, id)
		}
	}
}

func TestAFullIsMadeWhenDataFsOldCannotBeUsed(t *testing.T) {
	for name, change := range map[string]func(*testing.T, *world){
		"it is gone": func(t *testing.T, w *world) { require.NoError(t, os.Remove(w.data+".old")) },
		"it is a directory": func(t *testing.T, w *world) {
			require.NoError(t, os.Remove(w.data+".old"))
			require.NoError(t, os.Mkdir(w.data+".old", 0o755))
		},
		"it is of the pack before": func(_ *testing.T, w *world) { w.overwrite(2); w.pack() },
		"it is another file": func(t *testing.T, w *world) {
			require.NoError(t, os.Remove(w.data+".old"))
			other := newWorld(t)
			other.growBy(1 << 20)
			require.NoError(t, os.Link(other.data, w.data+".old"))
		},
		"it cannot be read": func(t *testing.T, w *world) { require.NoError(t, os.Truncate(w.data+".old", 100)) },
		"its end is damaged": func(t *testing.T, w *world) {
			f, err := os.OpenFile(w.data+".old", os.O_RDWR, 0)
			require.NoError(t, err)
			defer f.Close()
			end := incrementsOf(t, w.repo)[0].End
			_, err = f.WriteAt(make([]byte, 40), end+30)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := packed(t)
			change(t, w)
			res := w.backup()
			require.Equal(t, "full", res.Action)
			require.Empty(t, res.OldFile)
			require.Empty(t, names(t, w.repo, ".tmp"))
			require.Len(t, incrementsOf(t, w.repo), 2)
			w.whole()
		})
	}
}
