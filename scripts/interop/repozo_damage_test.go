//go:build interop

package interop

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/restoretest"
)

func TestWhatTheRealRepozoRestoresComesOutWithItsDamageReported(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		data, sound := filepath.Join(t.TempDir(), "Data.fs"), t.TempDir()
		for n := range 3 {
			p.grow(data, "plain", "plain")
			p.good(moment(n), "-B", "-f", data, "-r", sound)
		}
		full, dat, delta := moment(0)+".fs", moment(0)+".dat", moment(1)+".deltafs"
		type changes = map[string]func([]byte) []byte // nil removes the file
		flip := func(at int) func([]byte) []byte {
			return func(b []byte) []byte { b[(at+len(b))%len(b)] ^= 0x50; return b }
		}
		for name, damage := range map[string]changes{
			"a pickle":           {delta: flip(-12)},
			"the magic":          {full: flip(0)},
			"a truncated delta":  {delta: func(b []byte) []byte { return b[:len(b)-20] }},
			"a missing delta":    {delta: nil},
			"an unlisted full":   {dat: nil, full: flip(6 + 8)},
			"an unlisted delta":  {dat: nil, delta: flip(10)},
			"a hash in the list": {dat: func(b []byte) []byte { copy(b[len(b)-9:], "00000000"); return b }},
		} {
			repo, theirs, ours := t.TempDir(), filepath.Join(t.TempDir(), "fs"), filepath.Join(t.TempDir(), "fs")
			restoretest.CopyDir(t, sound, repo)
			for file, change := range damage {
				if change == nil {
					require.NoError(t, os.Remove(filepath.Join(repo, file)))
				} else {
					restoretest.Change(t, filepath.Join(repo, file), change)
				}
			}
			p.good(later, "-R", "-r", repo, "-o", theirs)
			require.Contains(t, tryAt(t, later, "recover", "-r", repo, "-o", ours).stderr, "--unverified", name)
			require.NoFileExists(t, ours, name)
			r := tryAt(t, later, "recover", "-r", repo, "-o", ours, "--unverified")
			require.Equal(t, 4, r.code, "%s: %s", name, r.stderr)
			sameBytes(t, restoretest.Read(t, theirs), ours, name)
		}
	})
}

func TestAPruneOfRepozosRepositoryKnowsWhatCheckFSHasFound(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		data, repo := filepath.Join(t.TempDir(), "Data.fs"), t.TempDir()
		whole, older := p.grow(data, "plain", "plain"), filepath.Join(repo, moment(0)+".fs")
		p.good(moment(0), "-B", "-f", data, "-r", repo)
		restoretest.Overwrite(t, data, int64(len(whole)-12), bytes.Repeat([]byte{0xff}, 4))
		p.good(moment(1), "-B", "-f", data, "-r", repo)
		require.Equal(t, 4, tryAt(t, later, "check-fs", "--objects", "-f", data, "-r", repo).code)
		require.Zero(t, tryAt(t, later, "prune", "-r", repo, "--keep-last", "1").code)
		require.FileExists(t, older)

		restoretest.Overwrite(t, data, 0, whole)
		p.good(moment(2), "-B", "-f", data, "-r", repo)
		zodbreplAt(t, later, "check-fs", "--objects", "-f", data)
		zodbreplAt(t, later, "prune", "-r", repo, "--keep-last", "1")
		require.NoFileExists(t, older)
	})
}
