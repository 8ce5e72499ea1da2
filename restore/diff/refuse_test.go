package diff_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/restoretest"
)

func TestDiffRefusesSidesItCannotCompare(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, b, 0o644))
		return path
	}
	plain := fixturetest.Path(t, "plain.fs")
	empty := t.TempDir()
	v := restoretest.NewVault(t)
	v.Commit(3)
	v.Backup()
	v.Commit(2)
	res := v.Backup()
	v.Commit(2)
	v.Backup()
	broken := filepath.Join(dir, "broken")
	require.NoError(t, os.CopyFS(broken, os.DirFS(string(v.Repo))))
	require.NoError(t, os.Remove(filepath.Join(broken, res.File)))
	damaged := filepath.Join(dir, "damaged")
	require.NoError(t, os.CopyFS(damaged, os.DirFS(string(v.Repo))))
	restoretest.Change(t, filepath.Join(damaged, res.File), func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
	for _, c := range []struct {
		name, a, b string
		kind       error
		says       string
	}{
		{"a file that is not there", plain, filepath.Join(dir, "none"), os.ErrNotExist, "none"},
		{"a file that is none", plain, write("text", []byte("text")), filestorage.ErrNotFileStorage, "text"},
		{"a file that is damaged in its middle", plain, fixturetest.Path(t, "bad-middle-length.fs"), fault.Corrupt,
			"corrupt"},
		{"a file whose tids do not grow", fixturetest.Path(t, "packed.fs"), fixturetest.Path(t, "tid-reduction.fs"),
			fault.Corrupt, "is not greater"},
		{"an empty directory", plain, empty, fault.Gap, "no chain"},
		{"a repository with a gap", v.G.Path(), broken, fault.Gap, "broken"},
		{"a repository that is damaged", plain, damaged, fault.Corrupt, res.File},
		{"diverged bytes of a newer format", plain, write("newer", []byte("zodbrepl diverged 2\n{}\n")), fault.Corrupt,
			"newer zodbrepl"},
		{"diverged bytes that were cut", plain, write("cut",
			[]byte("zodbrepl diverged 1\n{\"position\":99,\"end_hash\":\""+strings.Repeat("07",
				32)+"\",\"diverged_bytes\":5}\nabc")), fault.Corrupt, "it is truncated"},
		{"diverged bytes with an unknown key in the head", plain, write("unknown",
			[]byte("zodbrepl diverged 1\n{\"position\":99,\"extra\":5}\nabc")), fault.Corrupt,
			`unknown field "extra"`},
		{"diverged bytes with a key twice in the head", plain, write("twice",
			[]byte("zodbrepl diverged 1\n{\"position\":99,\"position\":98}\nabc")), fault.Corrupt, "occurs twice"},
		{"diverged bytes of no commit boundary", plain, write("low",
			[]byte("zodbrepl diverged 1\n{\"position\":3}\nabc")), fault.Corrupt, "not a commit boundary"},
		{"diverged bytes without a head", plain, write("headless", []byte("zodbrepl diverged 1\nabc")), fault.Corrupt,
			"head"},
	} {
		for _, turned := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, turned %v", c.name, turned), func(t *testing.T) {
				a, b := c.a, c.b
				if turned {
					a, b = b, a
				}
				_, err := compare(t, a, b)
				require.ErrorIs(t, err, c.kind)
				require.ErrorContains(t, err, c.says)
			})
		}
	}
}

func TestDiffOfOddFiles(t *testing.T) {
	dir := t.TempDir()
	plain := fixturetest.Path(t, "plain.fs")
	b := restoretest.Read(t, plain)
	magic := filepath.Join(dir, "magic.fs")
	require.NoError(t, os.WriteFile(magic, b[:4], 0o644))
	w := newTwins(t, dir, 4)
	defer w.close()
	require.NoError(t, w.b.BeginRandom(w.rng, 2, 100).Vote())
	other := filepath.Join(dir, "altered.fs")
	altered := restoretest.Read(t, w.a.Path())
	altered[len(altered)-8-42-1] ^= 1 // a byte of data: the proof differs, the headers do not
	require.NoError(t, os.WriteFile(other, altered, 0o644))
	for _, c := range []struct {
		name, a, b string
		same       bool
		last       filestorage.TID
	}{
		{"a file and itself", plain, plain, true, 0},
		{"two empty files", magic, magic, true, 0},
		{"an empty file and another", magic, plain, false, 0},
		{"a file with a transaction in flight", w.a.Path(), w.b.Path(), true, w.common.LastTID},
		{"two databases", plain, w.a.Path(), false, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := compare(t, c.a, c.b)
			require.NoError(t, err)
			require.Equal(t, c.same, got.Same)
			if c.last != 0 {
				require.Equal(t, c.last, got.LastCommon)
			}
			requireFacts(t, got, c.a, c.b)
		})
	}
	got, err := compare(t, w.a.Path(), w.b.Path())
	require.NoError(t, err)
	require.Positive(t, got.B.InFlight)

	got, err = compare(t, w.a.Path(), other)
	require.NoError(t, err)
	require.False(t, got.Same)
	require.EqualValues(t, 1, got.Altered)
	require.Less(t, got.Common.Position, w.common.Position)
	require.Equal(t, w.common.LastTID, got.LastCommon)
}
