package live

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
)

// dying is a place that its user changes so many times, and dies.
type dying struct {
	backend.Dir
	changes int
}

var errDead = errors.New("dead")

func (d *dying) change(do func() error) error {
	if d.changes--; d.changes < 0 {
		return errDead
	}
	return do()
}

func (d *dying) Rename(ctx context.Context, from, to string) error {
	return d.change(func() error { return d.Dir.Rename(ctx, from, to) })
}

func (d *dying) Remove(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := d.change(func() error { return d.Dir.Remove(ctx, name) }); err != nil {
			return err
		}
	}
	return nil
}

// A promoted master finds the journals of the old one, and may be killed between any two changes that it makes.
func TestADeathWhileOldJournalsGoLosesNone(t *testing.T) {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	had, err := g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("N.")})
	require.NoError(t, err)
	hash := history.Hash{1}
	write := func(dir backend.Dir, number int64, tids ...filestorage.TID) []byte {
		of := history.Name{Epoch: 1, Number: number}
		enc, b, err := journal.Begin(journal.Header{Entry: history.Ref{Name: of, SHA256: hash},
			Boundary: history.Boundary{Position: 4, EndHash: hash}})
		require.NoError(t, err)
		for i, tid := range tids {
			at := int64(4 + i)
			b = enc.Append(b, journal.Frame{Start: at, End: at + 1, Last: tid, Raw: []byte{1}})
		}
		require.NoError(t, dir.Extend(t.Context(), journal.Name(of), 0, b))
		return b
	}
	now := history.Name{Epoch: 2, Number: 3}
	for changes, died := 0, true; died; changes++ {
		dir := backend.Dir(t.TempDir())
		write(dir, 7, had)
		write(dir, 8, had)
		lost := write(dir, 9, had, had+1)
		m := &master{Options: Options{Data: g.Path(), Log: slog.New(slog.DiscardHandler)}}
		clean := func(p backend.Place) error {
			if err := m.tidy(t.Context(), p, now); err != nil {
				return err
			}
			return m.removeOlder(t.Context(), p, now)
		}
		err := clean(&dying{dir, changes})
		if died = err != nil; died {
			require.ErrorIs(t, err, errDead)
		}
		require.NoError(t, clean(dir))
		left, err := os.ReadDir(dir.Path(journal.Dir))
		require.NoError(t, err)
		require.Len(t, left, 1, "death after %d changes", changes)
		kept, err := os.ReadFile(dir.Path(journal.Name(history.Name{Epoch: 1, Number: 9}) + ".quarantine"))
		require.NoError(t, err)
		require.Equal(t, lost, kept)
		require.True(t, died || changes == 3)
	}
}
