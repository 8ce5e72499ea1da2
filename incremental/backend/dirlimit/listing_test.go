package dirlimit_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend/dirlimit"
)

func TestAListingHasTheEntriesOfTheDirectory(t *testing.T) {
	dir := t.TempDir()
	names := []string{".hidden", "0000-00-00-00-00-00.", "00001-0000000002", "00001-0000000002.hole", "2024", "zz",
		"2024-03-01-10-30-00", "2024-03-01-10-30-00.dat", "2024-03-01-10-30-00.fsz", "9999-99-99-99-99-99.fs"}
	for i := range 100 {
		names = append(names, fmt.Sprintf("2024-03-01-10-%02d-00.%d", i%7, i))
	}
	for _, name := range names {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644))
	}
	require.NoError(t, os.Mkdir(filepath.Join(dir, "2024-03-01-10-30-00.deltafsz"), 0o755))
	want, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, reversed := range []bool{false, true} { // the first name of a history decides which are packed
		l, order := dirlimit.Listing{Dir: dir}, slices.Clone(want[2:])
		if order = append(order, want[:2]...); reversed {
			slices.Reverse(order)
		}
		for some := range slices.Chunk(order, 9) {
			l.Add(some)
		}
		got, again := l.Sort().Entries(0, l.Len()), dirlimit.Listing{Dir: dir}
		again.Add(got)
		again.Sort()
		require.Equal(t, []string{"2024-03-01-10-30-00.dat"}, l.WithSuffix(".dat"))
		require.Len(t, got, len(want))
		for i, e := range got {
			require.Equal(t, want[i].Name(), e.Name())
			require.Equal(t, e.Name(), again.Name(i))
			require.Equal(t, e.Name(), again.Entries(i, len(got))[0].Name())
			require.True(t, again.Has(e.Name()) && !again.Has(e.Name()+"~"))
			require.Equal(t, want[i].Type(), e.Type())
			fi, err := e.Info()
			require.NoError(t, err)
			require.True(t, e.IsDir() || fi.Size() == int64(len(e.Name())))
		}
	}
}
