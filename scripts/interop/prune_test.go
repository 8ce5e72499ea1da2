//go:build interop

package interop

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The real repozo does not see a full backup with a stamp in the future, so its newest chain may be an earlier one.
func TestPruneKeepsTheNewestChainOfTheRealRepozo(t *testing.T) {
	t.Parallel()
	eachVersion(t, func(t *testing.T, p *peer) {
		for _, c := range []struct{ fulls, stay []string }{
			{[]string{"2090-03-01", "2090-03-02", "2090-03-03"}, []string{"2090-03-03"}},
			{[]string{"2090-03-01", "2095-03-02", "2090-03-03"}, []string{"2090-03-03", "2095-03-02"}},
		} {
			dir := t.TempDir()
			data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
			var newest []byte
			for _, day := range c.fulls {
				p.grow(data, "plain")
				p.good(day+"-10-00-00", "-B", "-F", "-z", "-f", data, "-r", repo)
				newest = p.grow(data, "plain")
				p.good(day+"-11-00-00", "-B", "-z", "-f", data, "-r", repo)
			}
			const now = "2090-03-04-10-00-00"
			zodbreplAt(t, now, "prune", "-r", repo, "--keep-last", "1")
			var want []string
			for _, day := range c.stay {
				for _, file := range []string{"10-00-00.dat", "10-00-00.fsz", "10-00-00.index", "11-00-00.deltafsz",
					"11-00-00.index"} {
					want = append(want, filepath.Join(repo, day+"-"+file))
				}
			}
			left, err := filepath.Glob(filepath.Join(repo, "20*"))
			require.NoError(t, err)
			require.Equal(t, want, left)
			p.good(now, "-V", "-r", repo)
			out := filepath.Join(dir, "recovered.fs")
			p.good(now, "-R", "-r", repo, "-o", out)
			sameBytes(t, newest, out, "the real repozo")
		}
	})
}
