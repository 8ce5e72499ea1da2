package clientcache

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
)

// database is a Data.fs whose root has the data "old", and which has one more object.
type database struct {
	t *testing.T
	*fixtures.Grower
}

func newDatabase(t *testing.T) database {
	g, err := fixtures.Create(filepath.Join(t.TempDir(), "Data.fs"), fixtures.Options{NoSync: true})
	require.NoError(t, err)
	d := database{t, g}
	d.store("old")
	_, err = g.Commit("", "", fixtures.Record{OID: 1, Data: []byte("other")})
	require.NoError(t, err)
	return d
}

// store commits one transaction with a record of the root for each text.
func (d database) store(texts ...string) {
	var records []fixtures.Record
	for _, text := range texts {
		records = append(records, fixtures.Record{Data: []byte(text)})
	}
	_, err := d.Commit("", "", records...)
	require.NoError(d.t, err)
}

// saveIndex writes Data.fs.index for the present state, after a change.
func (d database) saveIndex(change func(*filestorage.Index)) {
	file, closer, err := filestorage.Open(d.Path())
	require.NoError(d.t, err)
	defer closer.Close()
	index, err := file.IndexAt(d.t.Context(), d.Size())
	require.NoError(d.t, err)
	change(index)
	require.NoError(d.t, filestorage.SaveIndex(d.Path()+".index", index, d.Size()))
}

// lastRoot returns the last transaction of a Data.fs, and the data of its record; "" if it has none.
func lastRoot(t *testing.T, data string) (last filestorage.TID, text string) {
	file, closer, err := filestorage.Open(data)
	require.NoError(t, err)
	defer closer.Close()
	size, err := file.Size()
	require.NoError(t, err)
	txn, _, err := file.LastBefore(size)
	require.NoError(t, err)
	for r, err := range txn.Records() {
		require.NoError(t, err)
		require.Equal(t, filestorage.RootOID, r.OID)
		holder, _, err := file.Resolve(r)
		require.NoError(t, err)
		b, err := io.ReadAll(file.Data(holder))
		require.NoError(t, err)
		text = string(b)
	}
	return txn.TID, text
}

func TestTheLastEmptyTransactionKeepsTheCurrentRoot(t *testing.T) {
	unchanged := func(*filestorage.Index) {}
	for name, c := range map[string]struct {
		prepare func(database)
		want    string
	}{
		"without an index":     {func(d database) { d.store("new") }, "new"},
		"with the index":       {func(d database) { d.store("new"); d.saveIndex(unchanged) }, "new"},
		"with an older index":  {func(d database) { d.saveIndex(unchanged); d.store("new") }, "new"},
		"with a foreign index": {func(d database) { d.store("new"); d.saveIndex(withFirstRoot) }, "new"},
		"after an undo": {func(d database) {
			d.store("new")
			txn := d.Begin("", "", nil)
			txn.BackTo(filestorage.RootOID)
			require.NoError(d.t, txn.Vote())
			_, err := txn.Finish()
			require.NoError(d.t, err)
		}, "old"},
		"a pack would take the other record of its transaction": {func(d database) { d.store("a", "b") }, ""},
		"the root is deleted": {func(d database) {
			_, err := d.Commit("", "", fixtures.Record{})
			require.NoError(d.t, err)
		}, ""},
		"damage hides the root": {func(d database) {
			pos := d.Size() + filestorage.TxnHeaderSize
			d.store("new")
			f, err := os.OpenFile(d.Path(), os.O_WRONLY, 0)
			require.NoError(d.t, err)
			defer f.Close()
			_, err = f.WriteAt(make([]byte, filestorage.DataHeaderSize), pos)
			require.NoError(d.t, err)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDatabase(t)
			defer d.Close()
			c.prepare(d)

			require.NoError(t, Expire(at(now), d.Path(), Options{From: d.Size(), Count: 3}))
			last, text := lastRoot(t, d.Path())
			require.Equal(t, filestorage.TIDFromTime(now)+2, last)
			require.Equal(t, c.want, text)
			require.True(t, HasOnlyEmptyEnd(t.Context(), d.Path(), d.Size()))
		})
	}
}

func TestTheIndexOfTheCallerDoesNotHideALaterCommit(t *testing.T) {
	d := newDatabase(t)
	defer d.Close()
	o := Options{From: d.Size(), Count: 3, Index: &filestorage.Index{}}
	withFirstRoot(o.Index)
	d.store("new")

	require.NoError(t, Expire(at(now), d.Path(), o))
	_, text := lastRoot(t, d.Path())
	require.Equal(t, "new", text)
}

// withFirstRoot makes an index point to the first record of the file.
func withFirstRoot(index *filestorage.Index) {
	index.Set(filestorage.RootOID, filestorage.MagicSize+filestorage.TxnHeaderSize)
}

func TestAPackKeepsTheLastTID(t *testing.T) {
	d := newDatabase(t)
	require.NoError(t, d.Close())
	for range 2 {
		fi, err := os.Stat(d.Path())
		require.NoError(t, err)
		require.NoError(t, Expire(at(now), d.Path(), Options{From: fi.Size(), Count: 100}))
	}
	want, _ := lastRoot(t, d.Path())

	for _, before := range []filestorage.TID{want - 50, want + 1} {
		g, err := fixtures.Open(d.Path(), fixtures.Options{NoSync: true})
		require.NoError(t, err)
		require.NoError(t, g.Pack(before))
		require.NoError(t, g.Close())

		last, text := lastRoot(t, d.Path())
		require.Equal(t, want, last)
		require.Equal(t, "old", text)
	}
}
