package repository

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

func TestARevisionIsLostIfAnOlderOneIsCurrent(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	for range 2 {
		_, err = g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("a")},
			fixtures.Record{OID: 2, Data: []byte("b")})
		require.NoError(t, err)
	}
	f, closer, err := filestorage.Open(g.Path())
	require.NoError(t, err)
	defer closer.Close()

	type known = map[filestorage.OID]filestorage.TID
	last := g.LastTID()
	for name, c := range map[string]struct {
		known known
		want  filestorage.TID
	}{
		"nothing is known":                 {nil, 0},
		"the file has the revision":        {known{1: last}, 0},
		"the file has a newer one":         {known{1: last - 1}, 0},
		"a pack may remove a whole object": {known{3: last + 1}, 0},
		"the file has an older one":        {known{1: last + 1}, last + 1},
		"the earliest loss is returned":    {known{1: last + 2, 2: last + 1}, last + 1},
	} {
		var set RevisionSet
		for oid, tid := range c.known {
			var r filestorage.Record
			r.OID = oid
			r.TID = tid
			set.Add(r)
		}
		lost, err := set.FirstLost(t.Context(), f)
		require.NoError(t, err, name)
		require.Equal(t, c.want, lost, name)
	}
}
