package auditstate

import (
	"errors"
	"iter"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
)

const unionFile = "union"

func setOf(t *testing.T, blobs iter.Seq2[blob.Blob, error]) map[blob.Blob]bool {
	set, last := map[blob.Blob]bool{}, blob.ID{}
	for b, err := range blobs {
		require.NoError(t, err)
		require.GreaterOrEqual(t, b.Compare(last), 0)
		set[b], last = true, b.ID
	}
	return set
}

func TestAUnionHasTheBlobsOfAnySelectionOfItsLists(t *testing.T) {
	ctx, dir, random := t.Context(), backend.Dir(t.TempDir()), rand.New(rand.NewPCG(1, 2))
	lists := map[List][]blob.Blob{}
	for step := range 100 {
		u := OpenUnion(ctx, dir, unionFile)
		require.Len(t, u.Lists, len(lists))
		selected, want := map[List]bool{}, map[blob.Blob]bool{}
		for _, l := range u.Lists {
			selected[l] = random.IntN(4) > 0
			for _, b := range lists[l] {
				if selected[l] {
					want[b] = true
				}
			}
		}
		selects := func(l List) bool { return selected[l] }
		require.Equal(t, want, setOf(t, u.Blobs(selects)))

		if step%7 == 6 {
			require.NoError(t, u.SaveOnly(ctx, dir, unionFile, selects))
			for _, l := range slices.DeleteFunc(u.Lists, selects) {
				delete(lists, l)
			}
		} else {
			l := List{Size: int64(step)}
			lists[l] = nil
			for oid := range filestorage.OID(12) {
				if size := random.Int64N(6); size > 1 { // the lists disagree about some sizes
					lists[l] = append(lists[l], blob.Blob{ID: blob.ID{OID: oid}, State: blob.Stored, Size: size / 5})
				}
			}
			require.NoError(t, u.SaveWith(ctx, dir, unionFile, l, blob.Each(lists[l])))
		}
		u.Close()
	}
}

func TestAUnionIgnoresAFailedListAndADamagedFile(t *testing.T) {
	ctx, dir := t.Context(), backend.Dir(t.TempDir())
	one := blob.Blob{ID: blob.ID{OID: 1}, State: blob.Stored}
	require.NoError(t, Union{}.SaveWith(ctx, dir, unionFile, List{Size: 1}, blob.Each([]blob.Blob{one})))
	good, err := os.ReadFile(dir.Path(unionFile))
	require.NoError(t, err)

	u, failure := OpenUnion(ctx, dir, unionFile), errors.New("the hash is wrong")
	defer u.Close()
	require.ErrorIs(t, u.SaveWith(ctx, dir, unionFile, List{Size: 2}, func(yield func(blob.Blob, error) bool) {
		_ = yield(one, nil) && yield(blob.Blob{}, failure)
	}), failure)
	after, err := os.ReadFile(dir.Path(unionFile))
	require.NoError(t, err)
	require.Equal(t, good, after)

	for i := range good {
		changed := slices.Clone(good)
		changed[i]++
		for _, damaged := range [][]byte{changed, good[:i]} {
			require.NoError(t, os.WriteFile(dir.Path(unionFile), damaged, 0o600))
			require.Empty(t, OpenUnion(ctx, dir, unionFile).Lists)
		}
	}
}
