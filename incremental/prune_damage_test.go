package incremental

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

func addFinding(t *testing.T, data string, repo backend.Source, kind finding.Kind) {
	require.NoError(t, finding.Open(t.Context(), data, repo).
		Add(t.Context(), finding.New(kind, finding.Broad, "Data.fs", errors.New("it is damaged"))))
}

func TestKnownDamageRetainsTheExpiredChains(t *testing.T) {
	type options = retention.Options
	for name, record := range map[string]func(*testing.T, *world, *options){
		"beside the Data.fs that the log names": func(t *testing.T, w *world, _ *options) {
			addFinding(t, w.data, nil, finding.DamagedObjects)
		},
		"beside the configured Data.fs": func(t *testing.T, _ *world, o *options) {
			o.Data = filepath.Join(t.TempDir(), "Data.fs")
			addFinding(t, o.Data, nil, finding.DamagedData)
		},
		"beside the Data.fs of a standby": func(t *testing.T, w *world, _ *options) {
			data, last := filepath.Join(t.TempDir(), "Data.fs"), incrementsOf(t, w.repo)[8]
			writeFile(t, data, "")
			addFinding(t, data, nil, finding.DamagedObjects)
			require.NoError(t, repository.WriteStandbyStatus(t.Context(), w.repo, repository.StandbyStatus{
				Node: uuid.NewString(), Data: data, Role: "standby", Boundary: last.Boundary()}))
		},
		"in the repository": func(t *testing.T, w *world, _ *options) {
			addFinding(t, "", w.repo, finding.DamagedBlobs)
		},
		"of an unknown kind": func(t *testing.T, w *world, _ *options) { addFinding(t, "", w.repo, "later") },
		"in the repository that ships here": func(t *testing.T, _ *world, o *options) {
			o.Origin = backend.Dir(t.TempDir())
			addFinding(t, "", o.Origin, finding.AlteredData)
		},
		"by a drill": func(t *testing.T, w *world, _ *options) {
			require.NoError(t, repository.WriteDrill(t.Context(), w.repo, repository.Drill{Started: w.now}))
		},
		"while the newest chain is verified": func(t *testing.T, w *world, o *options) {
			o.Progress = func(int64, int64) { addFinding(t, w.data, nil, finding.DamagedObjects) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := threeChains(t)
			o := options{Keep: retention.Keep{Last: 1, Yearly: 2}, CutChains: true}
			record(t, w.world, &o)
			res, err := retention.Prune(t.Context(), w.repo, o)
			require.NoError(t, err)
			require.Equal(t, []int{0, 0, 0}, removed(res))
			require.Contains(t, res.Chains[1].Reasons[0], "unrepaired ")
			o.IgnoreDamage = true
			res, err = retention.Prune(t.Context(), w.repo, o)
			require.NoError(t, err)
			require.Equal(t, []int{2, 3, 0}, removed(res))
		})
	}
}

func TestKillOldKeepsTheChainsOfADamagedDatabase(t *testing.T) {
	w, incs := threeChains(t)
	addFinding(t, w.data, nil, finding.DamagedObjects)
	w.backup(w.blobs, killOld)
	require.FileExists(t, w.repo.Path(incs[0].File))
}

func TestNothingIsPrunedWhileAFindingCannotBeRead(t *testing.T) {
	w, incs := threeChains(t)
	require.NoError(t, os.Mkdir(w.data+".zodbrepl-findings", 0o755))
	writeFile(t, w.data+".zodbrepl-findings/damaged-objects.2.0.json", "{")
	_, err := w.keepLast(1)
	require.Contains(t, fault.Next(err), "--ignore-damage")
	require.Error(t, retention.RemoveBefore(t.Context(), w.repo, incs[6], slog.New(slog.DiscardHandler), nil))
	require.Len(t, moments(t, w.repo), 9)
}

func TestDanglingReferencesRetainOnlyTheChainsBeforeThem(t *testing.T) {
	w := newWorld(t)
	addFinding(t, w.data, nil, finding.DanglingReferences)
	for _, days := range []int{-1, 2, 3} {
		w.now = time.Now().AddDate(0, 0, days)
		w.grow(1)
		w.backup(full)
	}
	addFinding(t, w.data, nil, finding.UnorderedTIDs)
	res, err := w.keepLast(1, func(o *retention.Options) { o.Now = func() time.Time { return w.now } })
	require.NoError(t, err)
	require.Equal(t, []int{0, 1, 0}, removed(res))
}

func TestInADamagedRepositoryChainsGoOnlyIfTheOthersAreWhole(t *testing.T) {
	w, incs, blobs := packedChains(t)
	flip(t, blobs[1])
	addFinding(t, "", w.repo, finding.DamagedRepository)
	_, err := w.keepLast(2)
	require.ErrorIs(t, err, fault.Corrupt)
	require.FileExists(t, w.repo.Path(incs[0].File))
	res, err := w.keepLast(1)
	require.NoError(t, err)
	require.Equal(t, []int{1, 1, 0}, removed(res))
}

func TestKillOldKeepsTheChainsIfTheNewOneDoesNotReadBack(t *testing.T) {
	w, incs := threeChains(t)
	ctx := crashpoint.With(t.Context(), func(point string) {
		if point == "published" {
			flip(t, w.repo.Path(incrementsOf(t, w.repo)[len(incs)].File))
		}
	})
	_, err := Backup(ctx, w.options(w.blobs, killOld))
	require.ErrorIs(t, err, fault.Corrupt)
	require.FileExists(t, w.repo.Path(incs[0].File))
}
