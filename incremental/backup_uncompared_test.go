package incremental

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func TestNoCrashLeavesAnUncomparedFullBackupWithoutItsFinding(t *testing.T) {
	for nth, died := 1, true; died; nth++ {
		w := newWorld(t)
		for range 4 {
			w.grow(1)
			w.backup()
		}
		entry, aside := w.repo.Path("log/00001-0000000002"), filepath.Join(t.TempDir(), "entry")
		require.NoError(t, os.Rename(entry, aside))
		died = w.dieAtNth(nth, full)
		fulls, _ := filepath.Glob(w.repo.Path("*.fs*"))
		_, isOwed := finding.Open(t.Context(), "", w.repo).Get(finding.UncomparedData)
		require.True(t, isOwed || died && len(fulls) == 1, nth)
		require.NoError(t, os.Rename(aside, entry))
		w.backup(func(o *BackupOptions) { o.Deep = true })
		require.Empty(t, finding.Open(t.Context(), "", w.repo).All(), nth)
	}
}

func TestAFullBackupAfterAnUnreadableEntryIsComparedLater(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	first := w.backup()
	w.append(history.Offered, func(e *history.Entry) {
		e.Offer = &history.Offer{Successor: uuid.NewString(), SuccessorHost: "bms2", Acceptance: uuid.NewString(),
			Target: "/mnt/zodb"}
	})
	w.append(history.Withdrawn, func(*history.Entry) {})
	w.backup()
	sight := repository.ReadLog(w.repo).Sight(t.Context(), history.Line{}, history.Hint{})
	reverse := func() { // also the data, or it would get a new entry
		for _, name := range []string{first.Entry.Path(), first.File} {
			b, err := os.ReadFile(w.repo.Path(name))
			require.NoError(t, err)
			slices.Reverse(b)
			require.NoError(t, os.WriteFile(w.repo.Path(name), b, 0o640))
		}
	}
	reverse()
	w.backup(full, func(o *BackupOptions) { o.Node.ID, o.Node.Line = sight.Epochs[0].Node, sight.Line() })
	_, isOwed := finding.Open(t.Context(), "", w.repo).Get(finding.UncomparedData)
	require.True(t, isOwed)
	reverse()
	w.backup(func(o *BackupOptions) { o.Deep = true })
	require.Empty(t, finding.Open(t.Context(), "", w.repo).All())
}

type downTarget struct{ backend.Place }

func (downTarget) Open(context.Context, string) (io.ReadCloser, error) { return nil, fault.Unreachable }

func TestNoCrashMakesAPromotedHostForgetItsComparison(t *testing.T) {
	for nth, died := 1, true; died; nth++ {
		old := newWorld(t)
		old.grow(2)
		old.backup()
		w, promoted := old.promote(incrementsOf(t, old.repo)[0])
		w.repo = backend.Dir(t.TempDir())
		data, err := os.ReadFile(w.data)
		require.NoError(t, err)
		data[filestorage.MagicSize+filestorage.TxnHeaderSize] ^= 1
		require.NoError(t, os.WriteFile(w.data, data, 0o640))
		with := func(target backend.Place) func(*BackupOptions) {
			return func(o *BackupOptions) { o.Targets = func() []backend.Place { return []backend.Place{target} } }
		}
		isDown, isBack := with(downTarget{old.repo}), with(old.repo)
		died = w.dieAtNth(nth, promoted, isDown)
		_, isRetained := finding.Open(t.Context(), "", w.repo).Get(finding.UncomparedData)
		fulls, _ := filepath.Glob(w.repo.Path("*.fs*"))
		require.True(t, isRetained || died && len(fulls) == 0, nth)
		died = w.dieAtNth(nth, promoted, isBack) || died
		res, err := w.tryIn(t.Context(), promoted, isBack, func(o *BackupOptions) { o.Deep = true })
		require.NoError(t, err)
		require.ErrorContains(t, res.Damage, "differs from its backup", nth)
	}
}
