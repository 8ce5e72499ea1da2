package incremental

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
)

func withOrphans(o *retention.Options) { o.Orphans = true }

func TestADamagedEntryGoesOnlyWithAnExpiredChain(t *testing.T) {
	for harm, change := range map[string]func([]byte) []byte{
		"truncated": func(b []byte) []byte { return b[:9] },
		"backdated": func(b []byte) []byte {
			return regexp.MustCompile(`("created_at": ?")\d{4}`).ReplaceAll(b, []byte("${1}2001"))
		},
	} {
		for damaged := range 7 {
			t.Run(fmt.Sprint(harm, damaged), func(t *testing.T) {
				testkit.OneIn(t, 3)
				w, incs := threeChains(t)
				entry := w.repo.Path(incs[damaged].Entry.Name.Path())
				b, err := os.ReadFile(entry)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(entry, change(b), 0o600))
				before := snapshot(t, w.repo)
				_, err = w.keepLast(9 - damaged)
				require.ErrorIs(t, err, fault.Corrupt)
				_, err = w.keepLast(9-damaged, withOrphans)
				require.ErrorIs(t, err, fault.Corrupt)
				require.Equal(t, before, snapshot(t, w.repo))
				if damaged == 6 {
					return
				}
				_, err = w.keepLast(6 - damaged/3*3)
				require.NoError(t, err)
				require.NoFileExists(t, entry)
				require.Len(t, incrementsOf(t, w.repo), 6-damaged/3*3)
				_, err = verify.Repository(t.Context(), w.repo, verify.Options{})
				require.NoError(t, err)
			})
		}
	}
}

func TestANameRetainsAChainWhoseEntryIsDamaged(t *testing.T) {
	w, incs := threeChains(t)
	full := incs[0]
	_, err := repository.WriteName(t.Context(), w.repo, repository.NamedMoment{Name: "launch", Chain: full.Stamp,
		TID: full.Entry.Data.LastTID, Lineage: full.Entry.Lineage, Epoch: 1, Host: "bms1", Created: time.Now()})
	require.NoError(t, err)
	require.NoError(t, os.Truncate(w.repo.Path(full.Entry.Name.Path()), 9))
	require.NoError(t, os.Remove(w.repo.Path(repository.DatName(full.Stamp))))
	before := snapshot(t, w.repo)
	_, err = w.keepLast(1, withOrphans)
	require.ErrorIs(t, err, fault.Corrupt)
	require.Equal(t, before, snapshot(t, w.repo))
}

func TestAPruneOfADamagedEntryThatDiesIsContinued(t *testing.T) {
	for damaged := range 6 {
		t.Run(fmt.Sprint(damaged), func(t *testing.T) {
			testkit.OneIn(t, 3)
			for nth, died := 1, true; died; nth += testkit.Size(4, 1) {
				w, incs := threeChains(t)
				kept := moments(t, w.repo)[6:]
				entry := w.repo.Path(incs[damaged].Entry.Name.Path())
				require.NoError(t, os.Truncate(entry, 9))
				n := nth
				dies(func(string) bool { n--; return n == 0 }, func(ctx context.Context) {
					_, err := retention.Prune(ctx, w.repo, retention.Options{Local: w.repo, Orphans: true,
						Keep: retention.Keep{Last: 3}})
					require.NoError(t, err)
				})
				died = n <= 0
				require.True(t, died || nth > 1)
				require.Subset(t, moments(t, w.repo), kept, "point %d", nth)

				_, err := w.keepLast(3, withOrphans)
				require.NoError(t, err, "point %d", nth)
				require.NoFileExists(t, entry, "point %d", nth)
				require.Equal(t, kept, moments(t, w.repo), "point %d", nth)
				res, err := verify.Repository(t.Context(), w.repo, verify.Options{})
				require.NoError(t, err, "point %d", nth)
				for i, inc := range incs[:6] {
					// A full backup without an entry and a .dat may be anyone's.
					if died && i == damaged && i%3 == 0 && slices.Contains(res.Unpublished, inc.File) {
						continue
					}
					require.NoFileExists(t, w.repo.Path(inc.File), "point %d", nth)
				}
			}
		})
	}
}

func TestADeltaAfterAGapGoesWithItsChainAlthoughItHasLostItsEntry(t *testing.T) {
	w, incs := threeChains(t)
	require.NoError(t, os.Remove(w.repo.Path(incs[1].File)))
	require.NoError(t, os.Remove(w.repo.Path(incs[2].Entry.Name.Path())))

	_, err := w.keepLast(7)
	require.FileExists(t, w.repo.Path(incs[2].File), "the policy retains it: %v", err)

	_, err = w.keepLast(6)
	require.NoError(t, err)
	require.NoFileExists(t, w.repo.Path(incs[0].File))
	require.NoFileExists(t, w.repo.Path(incs[2].File))
}
