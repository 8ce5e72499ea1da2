package incremental

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

func replaced(o *BackupOptions) { o.Replaced = true }

// goBack cuts Data.fs back to its first n transactions, and opens it again as a server does.
func (w *world) goBack(n int) {
	w.t.Helper()
	size := w.transactions()[n].Pos
	require.NoError(w.t, w.g.Close())
	require.NoError(w.t, os.Truncate(w.data, size))
	require.NoError(w.t, os.RemoveAll(w.data+".index"))
	w.open(fixtures.Open)
}

// lose puts a new Data.fs in the place of the old one.
func (w *world) lose() {
	w.t.Helper()
	require.NoError(w.t, w.g.Close())
	require.NoError(w.t, os.Remove(w.data))
	w.open(fixtures.Create)
}

func (w *world) open(how func(string, fixtures.Options) (*fixtures.Grower, error)) {
	w.t.Helper()
	g, err := how(w.data, fixtures.Options{Now: func() time.Time { return w.now }, NoSync: true})
	require.NoError(w.t, err)
	w.g = g
}

// transactions returns those of Data.fs.
func (w *world) transactions() (all []filestorage.Transaction) {
	w.t.Helper()
	f, closer, err := filestorage.Open(w.data)
	require.NoError(w.t, err)
	defer closer.Close()
	for txn, err := range f.Transactions(filestorage.MagicSize) {
		require.NoError(w.t, err)
		all = append(all, txn)
	}
	return all
}

func TestADataFsThatWasReplacedOrWentBackIsNotBackedUp(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(w *world)
		lost   int // the first backed-up transaction that is missing
	}{
		{"a new one of one transaction", func(w *world) { w.lose(); w.grow(1) }, 0},
		{"a new one that has none yet", (*world).lose, 0},
		{"cut back into an increment", func(w *world) { w.goBack(5) }, 5},
		{"cut back into an increment, and gone on", func(w *world) { w.goBack(5); w.grow(9) }, 5},
		{"cut back between two increments, and gone on", func(w *world) { w.goBack(4); w.grow(9) }, 4},
		{"packed, and cut back behind the packed transactions", func(w *world) {
			require.NoError(w.t, w.g.Pack(w.transactions()[3].TID))
			w.goBack(len(w.transactions()) - 2)
			w.grow(9)
		}, 6},
		{"cut back, gone on, and packed", func(w *world) { w.goBack(5); w.grow(9); w.pack() }, 7},
		{"a new one that was packed", func(w *world) { w.lose(); w.growBy(100); w.growBy(100); w.pack() }, 7},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.grow(4)
			w.backup()
			w.grow(4)
			w.backup()
			backedUp := w.transactions()
			w.now = w.now.Add(time.Hour)
			c.change(w)
			before := contents(t, w.repo)
			for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, deep, killOld} {
				_, err := w.try(with)
				require.ErrorIs(t, err, fault.Diverged)
				require.ErrorContains(t, err, "was replaced or rolled back")
				require.ErrorContains(t, err, backedUp[c.lost].TID.String())
				require.Equal(t, "nothing was backed up", fault.Kept(err))
				require.Contains(t, fault.Next(err), "backup --replaced")
				require.Equal(t, before, contents(t, w.repo))
			}
			require.Equal(t, "full", w.backup(replaced).Action)
			w.whole()
			w.grow(1)
			require.Equal(t, "delta", w.backup().Action, "it is needed once")
		})
	}
}

// A later pack, or a server that keeps no Data.fs.old, leaves no other proof than the refusal before.
func TestAPackAfterARefusalExplainsNothing(t *testing.T) {
	w := newWorld(t)
	w.grow(8)
	w.backup()
	w.now = w.now.Add(time.Hour)
	w.goBack(5)
	w.grow(9)
	_, err := w.try()
	require.ErrorIs(t, err, fault.Diverged)
	w.pack()
	require.NoError(t, os.Remove(w.data+".old"))
	for range 2 {
		_, err = w.try()
		require.ErrorContains(t, err, "was replaced or rolled back")
		require.NotZero(t, findingIn(t, w.repo, finding.LostTransactions).TID)
	}
	require.Equal(t, "full", w.backup(replaced).Action)
	require.Zero(t, findingIn(t, w.repo, finding.LostTransactions).TID)
}

func TestAPackedDataFsOfAnotherDatabaseIsNotBackedUp(t *testing.T) {
	w := newWorld(t)
	w.grow(4)
	w.backup()
	w.lose()
	w.growBy(100)
	w.growBy(100)
	w.pack()
	require.NoError(t, os.Remove(w.data+".old"))
	before := contents(t, w.repo)
	_, err := w.try()
	require.ErrorIs(t, err, fault.Diverged)
	require.ErrorContains(t, err, "another database")
	require.Contains(t, fault.Next(err), "backup --replaced")
	require.Equal(t, before, contents(t, w.repo))
	require.Equal(t, "full", w.backup(replaced).Action)
	w.whole()
}

func TestAPackIsNoReplacement(t *testing.T) {
	for _, c := range []struct {
		name         string
		upTo, commit int // the last packed transaction; how many follow the pack
	}{
		{"of everything, and nothing was committed since", 7, 0},
		{"of everything, and more was committed", 7, 9},
		{"of a part", 3, 0},
		{"of a part, and more was committed", 3, 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.grow(4)
			w.backup()
			w.grow(4)
			w.backup()
			require.NoError(t, w.g.Pack(w.transactions()[c.upTo].TID))
			w.grow(c.commit)
			res := w.backup()
			require.Equal(t, "full", res.Action)
			require.True(t, res.Unasked)
			w.whole()
		})
	}
	t.Run("that removed the last backed-up transaction", func(t *testing.T) {
		w := newWorld(t)
		w.grow(4)
		w.growBy(100)
		w.backup()
		last := w.g.LastTID()
		w.growBy(100)
		require.NoError(t, w.g.Pack(w.g.LastTID()))
		for _, txn := range w.transactions() {
			require.NotEqual(t, last, txn.TID)
		}
		w.grow(2)
		require.Equal(t, "full", w.backup().Action)
		w.whole()
	})
}

// The file ends with its marks, so only the older revision of the object shows the rollback.
func TestTheRefusalOfAnOldPackedCopyNamesTheFirstLostTransaction(t *testing.T) {
	w := newWorld(t)
	w.write(0, 1)
	w.write(1)
	w.pack()
	require.NoError(t, os.Remove(w.data+".old"))
	kept := len(w.transactions())
	first := w.write(1)
	w.write(1)
	w.write(2)
	w.backup()
	w.goBack(kept)
	_, err := w.try()
	require.ErrorContains(t, err, "it is missing transaction "+first.String())
}
