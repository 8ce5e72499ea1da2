package placetest

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/testkit"
)

func contractPublish(t *testing.T, p Place) {
	content := text(1, large()+17)
	for _, name := range []string{file, "another-name", "directory/name"} {
		before := names(t, p)
		require.EqualValues(t, len(content), mustPut(t, p, file, content))
		require.Equal(t, before, names(t, p))
		require.NoError(t, p.Publish(t.Context(), file, name))
		sameBytes(t, content, get(t, p, name))
		require.NoFileExists(t, p.temp(file))
	}
	require.Equal(t, []string{file, "another-name", "directory", "directory/name"}, files(t, p))
}

func contractPublishTaken(t *testing.T, p Place) {
	v := victim(t)
	mustWrite(t, p, file, []byte("theirs"))
	require.NoError(t, os.Symlink(v, p.path("link")))
	require.NoError(t, os.Symlink("nowhere", p.path("dangling")))
	require.NoError(t, os.Mkdir(p.path("directory"), 0o755))
	for _, name := range []string{file, "link", "dangling", "directory"} {
		mustPut(t, p, file, []byte("ours"))
		before := files(t, p)
		for range 2 {
			err := p.Publish(t.Context(), file, name)
			require.ErrorIs(t, err, backend.ErrExists)
			require.ErrorContains(t, err, backend.PathOf(p, name))
		}
		require.Equal(t, before, files(t, p))
	}
	sameBytes(t, []byte("theirs"), get(t, p, file))
	intact(t, v)
	require.Zero(t, mustPut(t, p, file, []byte("ours")), "what was put is still there")
	require.NoError(t, p.Publish(t.Context(), file, "other"))
	sameBytes(t, []byte("ours"), get(t, p, "other"))
}

func contractPublishNothing(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("there"))
	mustPut(t, p, "published", nil)
	require.NoError(t, p.Publish(t.Context(), "published", "published"))
	before := files(t, p)
	for _, name := range []string{file, "published", "never-put"} {
		require.ErrorIs(t, p.Replace(t.Context(), name), fs.ErrNotExist)
		for _, to := range []string{name, file, "other"} {
			if to == name || !p.encrypted() {
				require.ErrorIs(t, p.Publish(t.Context(), name, to), fs.ErrNotExist, "%s to %s", name, to)
			}
		}
	}
	require.Equal(t, before, files(t, p))
	sameBytes(t, []byte("there"), get(t, p, file))
}

func contractPublishOnce(t *testing.T, p Place) {
	places := racers(t, p, 8)
	rounds := testkit.Size(3, 10)
	for round := range rounds {
		name := fmt.Sprintf("file-%d", round)
		content := func(i int) []byte { return fmt.Appendf(nil, "file %d of racer %d", round, i) }
		temp := func(i int) string { return transit(name, content(i), i) }
		for i, place := range places {
			_, err := place.Put(t.Context(), temp(i), bytes.NewReader(content(i)), int64(len(content(i))), nil)
			require.NoError(t, err)
		}
		errs := make([]error, len(places))
		var wg sync.WaitGroup
		for i, place := range places {
			wg.Go(func() { errs[i] = place.Publish(t.Context(), temp(i), name) })
		}
		wg.Wait()
		won := winner(t, errs, backend.ErrExists)
		sameBytes(t, content(won), get(t, p, name))
		for i := range places {
			if p.plain() {
				require.Equal(t, i != won, exists(p.temp(temp(i))), "what was put is kept until it is published")
			}
			require.NoError(t, p.Remove(t.Context(), temp(i)))
		}
	}
	require.Len(t, files(t, p), rounds)
}

// winner returns who succeeded of all that tried at once. The others must have failed with lost.
func winner(t *testing.T, errs []error, lost error) int {
	t.Helper()
	won := -1
	for i, err := range errs {
		if err == nil {
			require.Equal(t, -1, won, "%d and %d", won, i)
			won = i
			continue
		}
		require.ErrorIs(t, err, lost)
	}
	require.GreaterOrEqual(t, won, 0, "nobody won")
	return won
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// A process may die when the file has its new name and still the temporary one.
func contractPublishCompletes(t *testing.T, p Place) {
	mustPut(t, p, file, []byte("ours"))
	require.NoError(t, os.Link(p.temp(file), p.path("other")))
	require.Zero(t, mustPut(t, p, file, []byte("ours")))
	require.NoError(t, p.Publish(t.Context(), file, "other"))
	require.Equal(t, []string{"other"}, files(t, p))
	sameBytes(t, []byte("ours"), get(t, p, "other"))
}

func contractReplace(t *testing.T, p Place) {
	mustWrite(t, p, file, []byte("the old one, which is longer"))
	old, err := p.Open(t.Context(), file)
	require.NoError(t, err)
	defer old.Close()
	mustPut(t, p, file, []byte("the new one"))
	sameBytes(t, []byte("the old one, which is longer"), get(t, p, file))
	require.NoError(t, p.Replace(t.Context(), file))
	sameBytes(t, []byte("the new one"), get(t, p, file))
	b, err := io.ReadAll(old)
	require.NoError(t, err)
	require.Equal(t, "the old one, which is longer", string(b), "a reader saw the exchange: it was not a rename")
}
