package restoretest

import (
	"context"
	"os"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// EntryOf returns the entry of an increment in the directory of the standby.
func (p *Pair) EntryOf(b repository.Boundary) history.Record {
	r, err := repository.ReadLog(p.Shipped).Read(context.Background(), b.Entry.Name)
	require.NoError(p.T, err)
	return r
}

// DataFileOf returns the path of a shipped increment.
func (p *Pair) DataFileOf(b repository.Boundary) string {
	return p.Shipped.Path(p.EntryOf(b).Data.File)
}

// EntryFileOf returns the path of the entry of a shipped increment.
func (p *Pair) EntryFileOf(b repository.Boundary) string { return p.Shipped.Path(b.Entry.Path()) }

// Unship removes a shipped increment, its entry first.
func (p *Pair) Unship(b repository.Boundary) {
	data := p.DataFileOf(b)
	require.NoError(p.T, os.Remove(p.EntryFileOf(b)))
	require.NoError(p.T, os.Remove(data))
}

// ChangeEntry changes the entry of a shipped increment into another valid one. Entries behind it do not follow it
// then.
func (p *Pair) ChangeEntry(b repository.Boundary, change func(*history.Entry)) {
	e := p.EntryOf(b).Entry
	change(e)
	encoded, err := e.Encode()
	require.NoError(p.T, err)
	require.NoError(p.T, os.WriteFile(p.EntryFileOf(b), encoded, 0o644))
}
