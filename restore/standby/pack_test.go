package standby_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// deeds are what a master does to its Data.fs.
type deeds struct {
	*restoretest.Pair
	saved []byte
}

// write commits a transaction with a new revision of each object.
func (d *deeds) write(oids ...filestorage.OID) filestorage.TID {
	txn := d.G.Begin("", "", nil)
	for _, oid := range oids {
		txn.Store(oid, []byte("revision"))
	}
	return d.finish(txn)
}

func (d *deeds) remove(oid filestorage.OID) {
	txn := d.G.Begin("", "", nil)
	txn.Delete(oid)
	d.finish(txn)
}

func (d *deeds) finish(txn *fixtures.Txn) filestorage.TID {
	require.NoError(d.T, txn.Vote())
	tid, err := txn.Finish()
	require.NoError(d.T, err)
	return tid
}

func (d *deeds) pack() { require.NoError(d.T, d.G.Pack(d.G.LastTID())) }

// follow lets the standby have all that there is.
func (d *deeds) follow() {
	d.Backup()
	d.Ship()
	_, err := d.Watch()
	require.NoError(d.T, err)
}

// save and putBack are a copy of Data.fs by hand.
func (d *deeds) save() {
	b, err := os.ReadFile(d.G.Path())
	require.NoError(d.T, err)
	d.saved = b
}

func (d *deeds) putBack() {
	require.NoError(d.T, d.G.Close())
	require.NoError(d.T, os.WriteFile(d.G.Path(), d.saved, 0o644))
	var err error
	d.G, err = fixtures.Open(d.G.Path(), fixtures.Options{NoSync: true, Now: d.Now})
	require.NoError(d.T, err)
}

// A full replaces the Data.fs of a standby only if it has every transaction that the standby has, or a pack explains
// why not.
func TestAFullReplacesOnlyWhatAPackHasRemoved(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(d *deeds) (lost filestorage.TID) // 0: a pack explains everything
	}{
		{"revisions that are not current", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.write(1)
			d.follow()
			d.write(1)
			d.pack()
			return 0
		}},
		{"the last transaction of the standby, of an object that was deleted since", func(d *deeds) filestorage.TID {
			d.write(1)
			d.write(5)
			d.follow()
			d.remove(5)
			d.pack()
			d.write(2)
			return 0
		}},
		{"the same, when nothing is written after the pack", func(d *deeds) filestorage.TID {
			d.write(1)
			d.write(5)
			d.follow()
			d.remove(5)
			d.pack()
			return 0
		}},
		{"nothing of a Data.fs that was packed, put back and packed again", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.write(1)
			d.pack()
			d.save()
			d.write(3)
			d.follow()
			d.putBack()
			d.write(3)
			d.pack()
			return 0 // a pack would have removed the revision as well
		}},
		{"a Data.fs that was put back", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.save()
			lost := d.write(1)
			d.write(2)
			d.follow()
			d.putBack()
			d.write(1, 2)
			return lost
		}},
		{"a Data.fs that was put back and packed", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.save()
			d.write(2)
			lost := d.write(1)
			d.follow()
			d.putBack()
			d.write(2, 3)
			d.write(2)
			d.pack()
			return lost
		}},
		{"a packed Data.fs that was put back", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.write(2)
			d.pack()
			d.save()
			lost := d.write(1)
			d.follow()
			d.putBack()
			d.write(2)
			return lost
		}},
		{"a transaction behind the first that is not packed", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.write(2)
			d.pack()
			d.write(3)
			d.save()
			lost := d.write(4)
			d.follow()
			d.putBack()
			d.write(4)
			return lost
		}},
		{"the last transaction, without a later one", func(d *deeds) filestorage.TID {
			d.write(1, 2)
			d.save()
			lost := d.write(1)
			d.follow()
			d.putBack()
			return lost
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &deeds{Pair: restoretest.NewPair(t)}
			lost := c.do(d)
			before := d.StandbyBytes()
			res := restoretest.BackupUnrecorded(d.Pair)
			require.Equal(t, "full", res.Action)
			d.Ship()
			_, err := d.Watch()
			if lost == 0 {
				require.NoError(t, err)
				d.RequireCurrent()
				return
			}
			require.ErrorIs(t, err, fault.Diverged)
			require.ErrorContains(t, err, "does not have transaction "+lost.String())
			restoretest.RequireSame(t, before, d.StandbyBytes())
		})
	}
}

func TestAPackThatRemovesMostObjectsIsAWarning(t *testing.T) {
	for removed, warned := range map[filestorage.OID]bool{2: false, 8: true} {
		d := &deeds{Pair: restoretest.NewPair(t)}
		d.write(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
		d.follow()
		for oid := filestorage.OID(1); oid <= removed; oid++ {
			d.remove(oid)
		}
		d.write(10)
		d.pack()
		d.Backup()
		d.Ship()
		var log bytes.Buffer
		_, err := d.Watch(func(o *standby.WatchOptions) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		require.NoError(t, err)
		d.RequireCurrent()
		require.Equal(t, warned, strings.Contains(log.String(), "more than half of the objects"), log.String())
	}
}

// The transactions between the last backup and a pack are in Data.fs.old only, from which the backup makes a delta.
func TestWhatAPackHasRemovedIsReplayedAndRecovered(t *testing.T) {
	d := &deeds{Pair: restoretest.NewPair(t)}
	d.write(1, 2)
	d.follow()
	d.write(1)
	moment := d.write(1)
	d.save()
	removed := d.write(1)
	old := restoretest.Read(t, d.G.Path())
	d.write(2)
	d.pack()
	d.write(3)
	res := d.Backup()
	require.NotEmpty(t, res.OldFile)
	require.NotContains(t, restoretest.TIDs(t, d.G.Path()), moment)
	d.Ship()
	applied, err := d.Watch()
	require.NoError(t, err)
	d.RequireCurrent()
	t.Logf("%+v", applied)
	for tid, want := range map[filestorage.TID][]byte{moment: d.saved, removed: old} {
		out := filepath.Join(t.TempDir(), "Data.fs")
		_, err := restore.Recover(t.Context(), restore.RecoverOptions{Source: d.Shipped, Output: out,
			At: catalog.MomentAt(tid)})
		require.NoError(t, err)
		restoretest.RequireSame(t, want, restoretest.Read(t, out))
	}
}
