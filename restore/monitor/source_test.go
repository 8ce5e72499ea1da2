package monitor_test

import (
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/restoretest"
)

func TestADataFsThatDiffersWithoutAPackIsAProblemBeforeTheNextBackup(t *testing.T) {
	commit := func(p *restoretest.Pair, records ...fixtures.Record) int64 {
		_, err := p.G.Commit("", "", records...)
		require.NoError(t, err)
		return p.G.Size()
	}
	problem := func(p *restoretest.Pair) string {
		s, err := readStatus(t, monitor.StatusOptions{Data: p.G.Path(),
			Places: []monitor.Place{{Source: p.Repo, Local: string(p.Repo)}}})
		require.NoError(t, err)
		return s.Copies[0].Problem
	}
	root := fixtures.Record{Data: []byte("root")}
	for _, packedBefore := range []bool{false, true} {
		p := restoretest.NewPair(t)
		commit(p, root, fixtures.Record{OID: 1, Data: []byte("outlasts the packs")})
		if commit(p, root); packedBefore {
			require.NoError(t, p.G.Pack(p.G.LastTID()))
		}
		from, to := commit(p, root), commit(p)
		commit(p) // it has no record, and so no position that a repair would have to change
		p.Backup()
		whole := restoretest.Read(t, p.G.Path())
		require.NoError(t, os.WriteFile(p.G.Path(), slices.Concat(whole[:from], whole[to:]), 0o644))
		require.Contains(t, problem(p), "no pack explains it")

		require.NoError(t, os.WriteFile(p.G.Path(), whole, 0o644))
		commit(p, root)
		require.NoError(t, p.G.Pack(p.G.LastTID()))
		require.Empty(t, problem(p))
		require.NoError(t, os.Remove(p.G.Path()+".old"))
		require.Empty(t, problem(p))
	}
}
