package restore_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
)

// What a journal has behind a damaged place is lost when the master is. Nobody may say that all is well, and no
// recovery may be shorter than it was asked to be.
func TestADamagedJournalIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(t *testing.T, p *restoretest.Pair, file string, half int)
		kind   error
		kept   int // transactions of the journal that can be recovered
	}{
		"a flipped bit": {func(t *testing.T, p *restoretest.Pair, file string, half int) {
			b, err := os.ReadFile(file)
			require.NoError(t, err)
			b[half+100] ^= 1
			require.NoError(t, os.WriteFile(file, b, 0o644))
		}, fault.Corrupt, 2},
		"a lost entry": {func(t *testing.T, p *restoretest.Pair, file string, half int) {
			require.NoError(t, os.Remove(p.Shipped.Path(history.Dir+"/"+filepath.Base(file))))
		}, fault.Gap, 0},
	} {
		t.Run(name, restoretest.Simulated(func(t *testing.T) {
			p := restoretest.Following(t)
			before := p.Newest()
			j := p.Journal()
			j.Commit(2)
			half, err := os.Stat(p.Shipped.Path(j.Name))
			require.NoError(t, err)
			last := []filestorage.TID{before.LastTID, 0, j.End().LastTID}
			j.Commit(3)
			_, err = verify.Repository(t.Context(), p.Shipped, verify.Options{})
			require.NoError(t, err)
			c.damage(t, p, p.Shipped.Path(j.Name), int(half.Size()))

			_, err = verify.Repository(t.Context(), p.Shipped, verify.Options{})
			require.ErrorIs(t, err, c.kind)
			o := restore.RecoverOptions{Source: p.Shipped, Output: filepath.Join(t.TempDir(), "Data.fs")}
			_, err = restore.Recover(t.Context(), o)
			require.ErrorIs(t, err, fault.Gap)
			require.NoFileExists(t, o.Output)
			next := fault.Next(err)
			_, err = p.Watch()
			require.ErrorIs(t, err, c.kind, "the standby lacks something")
			require.NotEqual(t, node.ConditionCurrent, p.State().Condition.Name)
			promoted, err := p.Promote()
			require.NoError(t, err, "what is there is enough")
			if promoted.LastTID != j.End().LastTID {
				require.NotEmpty(t, promoted.Missing, "somebody must know")
			}
			if c.kept > 0 {
				require.Equal(t, last[c.kept], promoted.LastTID)
				require.Contains(t, next, last[c.kept].String())
				o.At = catalog.MomentAt(last[c.kept])
				_, err = restore.Recover(t.Context(), o)
				require.NoError(t, err)
			}
		}))
	}
}

// A power failure leaves zeros where bytes were not durable yet, or a part of a frame.
func TestATornJournalIsNotDamaged(t *testing.T) {
	p := restoretest.Following(t)
	j := p.Journal()
	j.Commit(2)
	b, err := os.ReadFile(p.Shipped.Path(j.Name))
	require.NoError(t, err)
	zeros := make([]byte, 4096)
	for _, torn := range [][]byte{slices.Concat(b, zeros), b[:len(b)-5], slices.Concat(b[:len(b)-100], zeros)} {
		require.NoError(t, os.WriteFile(p.Shipped.Path(j.Name), torn, 0o644))
		_, err = verify.Repository(t.Context(), p.Shipped, verify.Options{})
		require.NoError(t, err)
		_, err = restore.Recover(t.Context(), restore.RecoverOptions{Source: p.Shipped,
			Output: filepath.Join(t.TempDir(), "Data.fs")})
		require.NoError(t, err)
	}
	_, err = p.Watch()
	require.NoError(t, err)
	require.Equal(t, node.ConditionCurrent, p.State().Condition.Name)
	promoted, err := p.Promote()
	require.NoError(t, err)
	require.Empty(t, promoted.Missing)
}

// The journal that continues another one proves that this had more.
func TestATornJournalThatAnotherOneContinuesIsDamaged(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		j := p.Journal()
		j.Commit(2)
		torn := p.Shipped.Path(j.Name)
		p.Backup()
		j.Lead()
		_, err := verify.Repository(t.Context(), p.Shipped, verify.Options{})
		require.NoError(t, err)
		b, err := os.ReadFile(torn)
		require.NoError(t, err)
		clear(b[len(b)-100:])
		require.NoError(t, os.WriteFile(torn, b, 0o644))
		_, err = verify.Repository(t.Context(), p.Shipped, verify.Options{})
		require.ErrorIs(t, err, fault.Gap)
	})
}
