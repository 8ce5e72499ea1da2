package restoretest

import (
	"os"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental"
	"zodbrepl/incremental/history"
)

// PutBack replaces the master's Data.fs by another content, and starts its server again.
func PutBack(p *Pair, content []byte) {
	path := p.G.Path()
	require.NoError(p.T, p.G.Close())
	require.NoError(p.T, os.Remove(path))
	require.NoError(p.T, os.WriteFile(path, content, 0o644))
	var err error
	p.G, err = fixtures.Open(path, fixtures.Options{NoSync: true, Now: p.Now})
	require.NoError(p.T, err)
}

// BackupUnrecorded makes a full backup of whatever Data.fs is, whose entry records no rollback, as those of 1.x.
func BackupUnrecorded(p *Pair) incremental.BackupResult {
	res := p.Backup(Replaced)
	path := p.Repo.Path(res.Entry.Path())
	stored, err := os.ReadFile(path)
	require.NoError(p.T, err)
	e, err := history.Decode(res.Entry.Name, stored)
	require.NoError(p.T, err)

	e.Data.Reason = e.Data.Why()
	encoded, err := e.Encode()
	require.NoError(p.T, err)
	require.NoError(p.T, os.Remove(path))
	require.NoError(p.T, os.WriteFile(path, encoded, 0o644))
	require.NoError(p.T, os.Remove(p.Repo.Path("hints/own"))) // it has the hash of the entry
	res.Entry = e.Ref()
	(*p.made)[len(*p.made)-1] = res.Boundary
	return res
}
