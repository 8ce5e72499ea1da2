package restore_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/catalog"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// state is a Data.fs, and its last transaction.
type state struct {
	tid filestorage.TID
	raw []byte
}

// commitAt commits one transaction, some minutes after the first and not at a whole second.
func commitAt(v *restoretest.Vault, minutes time.Duration) state {
	v.Clock = time.Date(2024, 3, 1, 10, 0, 0, 123456789, time.UTC).Add(minutes * time.Minute)
	v.Commit(1)
	return state{v.G.LastTID(), v.Bytes()}
}

func TestATidSelectsTheChainThatHasItsTransaction(t *testing.T) {
	for name, last := range map[string]time.Duration{"after a rollback": 10, "within the earlier chain": 40} {
		t.Run(name, func(t *testing.T) {
			// Both databases begin with the same transaction.
			v, other := restoretest.NewVault(t), restoretest.NewVault(t)
			a := commitAt(v, 0)
			require.Equal(t, a, commitAt(other, 0))
			b := commitAt(v, 5)
			old := commitAt(v, last)
			v.Backup()
			d := commitAt(other, 20)
			commitAt(other, 30)
			v.Clock = v.Clock.Add(time.Hour)
			v.BackupOf(other.G.Path(), func(o *incremental.BackupOptions) { o.Replaced, o.Adopt = true, true })
			chains := v.Increments()
			if old.tid > d.tid {
				old = b
			}

			for text, c := range map[string]struct {
				want  state
				chain int
			}{
				d.tid.String():               {d, 1},
				"before:" + d.tid.String():   {a, 1},
				b.tid.String():               {b, 0},
				"before:" + b.tid.String():   {a, 0},
				(d.tid - 1).String():         {old, -1},
				"before:2024-03-01 10:21:00": {old, -1},
			} {
				at := restoretest.Moment(t, text)
				var stdout bytes.Buffer
				output := filepath.Join(t.TempDir(), "Data.fs")
				for _, o := range []restore.RecoverOptions{{Stdout: &stdout}, {Output: output}, {DryRun: true}} {
					o.Source, o.At = v.Repo, at
					res, err := restore.Recover(t.Context(), o)
					require.NoError(t, err, text)
					require.Equal(t, chains[max(c.chain, 0)].Stamp, res.Chain, text)
				}
				written, err := os.ReadFile(output)
				require.NoError(t, err)
				require.Equal(t, c.want.raw, written, text)
				require.Equal(t, c.want.raw, stdout.Bytes(), text)

				o := restore.SnapshotOptions{Source: v.Repo, At: at, Scratch: t.TempDir()}
				require.NoError(t, restore.Snapshots(t.Context(), o, func(s *restore.Snapshot) (bool, error) {
					require.Equal(t, chains[max(c.chain, 0)].Stamp, s.Chain, text)
					require.EqualValues(t, len(c.want.raw), s.End, text)
					return false, nil
				}))
				if c.chain >= 0 {
					at.Exact = at.Named
					l, err := catalog.Locate(t.Context(), v.Repo, at)
					require.NoError(t, err, text)
					require.Equal(t, chains[c.chain].Entry.Name, l.Entry, text)
				}
			}
		})
	}
}

func TestATimeBeforeAnUnpackedChainIsNotBlamedOnAPack(t *testing.T) {
	v := restoretest.NewVault(t)
	first := commitAt(v, 0)
	v.Backup()
	v.Commit(2)
	require.NoError(t, v.G.Pack(v.G.LastTID()))
	v.Backup()
	_, err := v.At(first.tid - 1)
	require.ErrorIs(t, err, catalog.ErrMomentMissing)
	require.ErrorContains(t, err, "is before the first transaction")
}
