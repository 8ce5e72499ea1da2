package repair_test

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/repair"
	"zodbrepl/restore/restoretest"
)

// fullOfRepozo stores Data.fs as repozo does, with any damage.
func (s site) fullOfRepozo(repo backend.Dir) {
	stamp, data := string(repository.StampAt(s.Forward(time.Hour))), s.bytes()
	require.NoError(s.t, os.WriteFile(repo.Path(stamp+".fs"), data, 0o644))
	line := fmt.Appendf(nil, "%s.fs 0 %d %x\n", stamp, len(data), md5.Sum(data))
	require.NoError(s.t, os.WriteFile(repo.Path(stamp+".dat"), line, 0o644))
}

func TestDamageThatTheNewestChainHasIsRepairedFromAnOlderOne(t *testing.T) {
	for _, where := range []string{"in the repository", "in a target"} {
		for what, offset := range map[string]int{"a pickle": -13, "a header": -30} {
			t.Run(what+", "+where, func(t *testing.T) {
				s := newSite(t)
				require.NoError(t, s.G.Close())
				good, sources := s.bytes(), []backend.Source{s.Repo}
				if where == "in a target" {
					sources = []backend.Source{backend.Dir(t.TempDir()), s.Shipped}
				}
				from := func(o *repair.DataOptions) { o.Sources = sources }
				s.blank(int64(bytes.Index(good, []byte(preciousText))+offset), 13)
				s.fullOfRepozo(sources[0].(backend.Dir))
				res, err := s.repair(from)
				require.NoError(t, err)
				require.Positive(t, res.Bytes)
				restoretest.RequireSame(t, good, s.bytes())

				_, err = s.repair(from)
				restoretest.RequireSame(t, good, s.bytes()) // the newest chain still has the damage
				if what == "a pickle" {
					require.Contains(t, fault.Next(err), "backup --replaced")
				}
			})
		}
	}
}

func TestAHeaderThatOnlyATargetHasIsNotGivenUp(t *testing.T) {
	s := newSite(t)
	start := len(s.bytes())
	s.Step(2)
	good, deltas := s.bytes(), s.files(s.Repo, "*.deltafsz")
	last := deltas[len(deltas)-1]
	stored := restoretest.Read(t, last)
	flip(t, last)
	s.blank(int64(start)+8, 8)
	require.Contains(t, fault.Next(s.Backup().Damage), "zodbrepl repair")

	out := filepath.Join(t.TempDir(), "Data.fs")
	_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: s.Repo, Output: out})
	require.Regexp(t, `(?s)zodbrepl repair.*fsrecover`, fault.Next(err))
	_, err = s.repair(s.withTarget, func(o *repair.DataOptions) { o.Path = out })
	require.NoError(t, err)
	restoretest.RequireSame(t, good, restoretest.Read(t, out))

	restart := s.stop()
	_, err = s.repair(s.withTarget)
	require.NoError(t, err)
	restoretest.RequireSame(t, good, s.bytes())
	restart()
	require.NoError(t, os.WriteFile(last, stored, 0o640))
	require.NoError(t, s.Backup().Damage)
	s.requireRecovers(good)
}
