package incremental

import (
	"bytes"
	"log/slog"
	"os"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/readtest"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/testing/testkit"
)

// losesNoMore requires that no failed read makes remove delete a file, or a line of a .dat, that stays without one.
func losesNoMore(t *testing.T, repo backend.Dir, remove func(backend.Place) error) {
	var sound backend.Dir
	var stay []string
	readtest.Each(testkit.Size(53, 7), func(f *readtest.Fault) {
		dir := copyDir(t, repo)
		if err := remove(f.In(dir)); sound == "" {
			require.NoError(t, err)
			sound = dir
			for name := range contents(t, dir) {
				if fi, err := os.Stat(repo.Path(name)); err == nil && !fi.IsDir() {
					stay = append(stay, name)
				}
			}
			require.NotEmpty(t, stay)
			return
		}
		for _, name := range stay {
			want, err := os.ReadFile(sound.Path(name))
			require.NoError(t, err)
			got, err := os.ReadFile(dir.Path(name))
			require.True(t, err == nil && bytes.HasPrefix(got, want), "%s: %s is lost", f, name)
		}
		require.NoError(t, os.RemoveAll(string(dir)))
	})
}

func TestAFailedReadMakesAPruneRemoveNoMore(t *testing.T) {
	type chains = []repository.Increment
	for name, retain := range map[string]func(*testing.T, backend.Dir, chains){
		"a name": func(t *testing.T, repo backend.Dir, incs chains) {
			_, err := repository.WriteName(t.Context(), repo, repository.NamedMoment{Name: "x",
				TID: incs[1].Entry.Data.LastTID, Chain: incs[1].Stamp})
			require.NoError(t, err)
		},
		"a lease": func(t *testing.T, repo backend.Dir, incs chains) {
			lease := repository.NewLease(t.Context(), repo, incs[1])
			lease.Renew(t.Context())
			t.Cleanup(lease.Release)
		},
		"a standby": func(t *testing.T, repo backend.Dir, incs chains) {
			require.NoError(t, repository.WriteStandbyStatus(t.Context(), repo,
				repository.StandbyStatus{Node: uuid.NewString(), Role: "standby", Boundary: incs[0].Boundary()}))
		},
		"a finding": func(t *testing.T, repo backend.Dir, _ chains) {
			addFinding(t, "", repo, finding.DamagedObjects)
		},
		"a blob list in quarantine": func(t *testing.T, repo backend.Dir, incs chains) {
			dir, list := repository.QuarantineDir(incs[0].Stamp.Time()), incs[0].Entry.Data.Blobs.File
			require.NoError(t, os.Mkdir(repo.Path(dir), 0o755))
			require.NoError(t, os.Link(repo.Path(list), repo.Path(dir+"/"+list)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, incs, _ := packedChains(t)
			retain(t, w.repo, incs)
			losesNoMore(t, w.repo, func(p backend.Place) error {
				_, err := retention.Prune(t.Context(), p, retention.Options{Keep: retention.Keep{Last: 1}})
				return err
			})
			losesNoMore(t, w.repo, func(p backend.Place) error {
				return retention.RemoveBefore(t.Context(), p, incs[2], slog.New(slog.DiscardHandler), nil)
			})
		})
	}
	t.Run("the policy, in chains of repozo", func(t *testing.T) {
		w, _ := threeChains(t)
		w.byRepozo()
		losesNoMore(t, w.repo, func(p backend.Place) error {
			_, err := retention.Prune(t.Context(), p,
				retention.Options{Keep: retention.Keep{Last: 4, Yearly: 2}, CutChains: true})
			return err
		})
	})
}

func TestAFailedReadMakesAQuarantineReplaceNothing(t *testing.T) {
	w, incs := threeChains(t)
	for _, inc := range incs[1:3] {
		writeFile(t, w.repo.Path(inc.File+".quarantine"), "of an earlier failover")
	}
	for _, inc := range incs[1:3] {
		readtest.Each(1, func(f *readtest.Fault) {
			dir := copyDir(t, w.repo)
			_, _ = repository.Quarantine(t.Context(), f.In(dir), inc.File)
			kept, err := os.ReadFile(dir.Path(inc.File + ".quarantine"))
			require.NoError(t, err)
			require.Equal(t, "of an earlier failover", string(kept), f.String())
			lines, err := repository.ReadDat(t.Context(), dir, incs[0].Stamp)
			require.NoError(t, err, f.String())
			for _, other := range incs[:3] {
				require.True(t, other.File == inc.File || slices.Contains(lines, other.DatLine()), f.String())
			}
		})
	}
}

func TestADeltaThatATruncatedDatOmitsRetainsItsChain(t *testing.T) {
	w := newWorld(t)
	w.grow(1)
	w.backup()
	w.now = w.now.AddDate(0, 0, 1)
	w.grow(1)
	w.backup()
	w.backup(full)
	first := incrementsOf(t, w.repo)[0]
	w.byRepozo()
	writeFile(t, w.repo.Path(repository.DatName(first.Stamp)), first.DatLine().String())
	res, err := w.keepLast(0, func(o *retention.Options) { o.Keep.Within.Hours = 12 })
	require.NoError(t, err)
	require.Equal(t, []int{0, 0}, removed(res))
}
