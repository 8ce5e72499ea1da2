package restore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// recoverOver recovers the vault's database over a file with the bytes old.
func recoverOver(
	v *restoretest.Vault, old []byte, change func(*restore.RecoverOptions),
) (out string, before map[string]string, err error) {
	out = filepath.Join(v.T.TempDir(), "Data.fs")
	require.NoError(v.T, os.WriteFile(out, old, 0o644))
	before = restoretest.Tree(v.T, filepath.Dir(out))
	o := restore.RecoverOptions{Source: v.Repo, Output: out}
	change(&o)
	_, err = restore.Recover(v.T.Context(), o)
	return out, before, err
}

func TestAnOutputWithTransactionsOfItsOwnIsNotReplaced(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(v *restoretest.Vault) // after the last backup, before two more commits
		damage bool                       // in the middle of the file
	}{
		{name: "the server committed after the last backup", change: func(*restoretest.Vault) {}},
		{name: "and the file is damaged", change: func(*restoretest.Vault) {}, damage: true},
		{name: "and it was packed", change: func(v *restoretest.Vault) {
			require.NoError(v.T, v.G.Pack(v.G.LastTID()))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := restoretest.NewVault(t)
			v.Commit(4)
			v.Backup()
			v.Commit(4)
			v.Backup()
			backedUp := moments(t, v.Bytes())
			c.change(v)
			v.Commit(2)
			old := v.Bytes()
			all := moments(t, old)
			own := all[len(all)-2:]
			if c.damage {
				clear(old[len(all[2].raw) : len(all[2].raw)+50])
			}
			for _, at := range []catalog.Moment{
				{}, catalog.MomentAt(backedUp[5].tid), catalog.MomentAt(backedUp[1].tid),
			} {
				out, before, err := recoverOver(v, old, func(o *restore.RecoverOptions) { o.At = at })
				require.ErrorIs(t, err, fault.Diverged)
				require.ErrorContains(t, err, "has: 2, from "+own[0].tid.String())
				require.ErrorContains(t, err, "to "+own[1].tid.String())
				require.Equal(t, "the output is unchanged", fault.Kept(err))
				require.Contains(t, fault.Next(err), "--discard")
				requireUnchanged(t, before, filepath.Dir(out))

				out, _, err = recoverOver(v, old, func(o *restore.RecoverOptions) { o.At, o.Discard = at, true })
				require.NoError(t, err)
				want := backedUp[len(backedUp)-1].raw
				if at.TID != 0 {
					want, err = v.At(at.TID)
					require.NoError(t, err)
				}
				restoretest.RequireSame(t, want, restoretest.Read(t, out))
			}
		})
	}
}

func TestAnOutputThatCannotBeReadIsReplacedOnlyWhenItIsSaidSo(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(4)
	v.Backup()
	want := v.Bytes()
	v.Commit(2)
	old := v.Bytes()
	clear(old[:100])
	out, before, err := recoverOver(v, old, func(*restore.RecoverOptions) {})
	require.ErrorContains(t, err, out+": begins with")
	require.Equal(t, "the output is unchanged", fault.Kept(err))
	require.Contains(t, fault.Next(err), "--discard")
	requireUnchanged(t, before, filepath.Dir(out))

	for _, old := range [][]byte{old, nil} {
		out, _, err := recoverOver(v, old, func(o *restore.RecoverOptions) { o.Discard = old != nil })
		require.NoError(t, err)
		restoretest.RequireSame(t, want, restoretest.Read(t, out))
	}
}

func TestAnOutputWhoseTransactionsAreAllBackedUpIsReplaced(t *testing.T) {
	v := restoretest.NewVault(t)
	v.Commit(4)
	v.Backup()
	v.Commit(4)
	v.Backup()
	unpacked := v.Bytes()
	all := moments(t, unpacked)
	require.NoError(t, v.G.Pack(all[3].tid))
	v.Commit(2)
	v.Backup()
	packed := v.Bytes()
	for _, c := range []struct {
		name string
		old  []byte
		at   filestorage.TID
	}{
		{"the newest state, by an earlier moment", packed, all[2].tid},
		{"a packed one, by what was before the pack", packed, all[7].tid},
		{"an older one, by what was packed since", unpacked, 0},
		{"one that a server was writing to", append(packed[:len(packed):len(packed)], "half"...), all[2].tid},
	} {
		t.Run(c.name, func(t *testing.T) {
			want := packed
			if c.at != 0 {
				var err error
				want, err = v.At(c.at)
				require.NoError(t, err)
			}
			out, _, err := recoverOver(v, c.old, func(o *restore.RecoverOptions) { o.At = catalog.MomentAt(c.at) })
			require.NoError(t, err)
			restoretest.RequireSame(t, want, restoretest.Read(t, out))
		})
	}
}
