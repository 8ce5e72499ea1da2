package incremental

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

func (w *world) setMagic(magic string) {
	w.t.Helper()
	f, err := os.OpenFile(w.data, os.O_WRONLY, 0)
	require.NoError(w.t, err)
	defer f.Close()
	_, err = f.WriteString(magic)
	require.NoError(w.t, err)
}

func TestAMagicThatIsChangedInPlaceBeginsANewChain(t *testing.T) {
	for name, after := range map[string]func(w *world){
		"with new transactions":    func(w *world) { w.grow(2) },
		"without new transactions": func(*world) {},
		"without the hints":        func(w *world) { require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir))) },
		"in a chain that was continued with the old magic": func(w *world) {
			w.grow(2)
			w.setMagic("FS21") // as a release does that does not look
			require.Equal(t, "delta", w.backup().Action)
			w.setMagic("FS30")
			require.NoError(t, os.RemoveAll(w.repo.Path(layout.HintsDir)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.setMagic("FS21")
			w.growBy(2 * repository.EndHashSpan)
			w.backup()
			w.setMagic("FS30")
			after(w)
			res := w.backup()
			require.Equal(t, "full", res.Action)
			require.Contains(t, res.Reason, "FS30")
			w.whole()
			require.Equal(t, "none", w.backup().Action)
		})
	}
}

// write commits a revision of each of the objects.
func (w *world) write(oids ...filestorage.OID) filestorage.TID {
	w.t.Helper()
	w.now = w.now.Add(time.Second)
	var records []fixtures.Record
	for _, oid := range oids {
		records = append(records, fixtures.Record{OID: oid, Data: []byte(w.now.String())})
	}
	_, err := w.g.Commit("admin", "", records...)
	require.NoError(w.t, err)
	return w.g.LastTID()
}

// repair does what fsrecover does: it copies Data.fs without a transaction, or with its first record only.
func (w *world) repair(lost filestorage.TID, partly bool) {
	w.t.Helper()
	require.NoError(w.t, w.g.Close())
	old, closer, err := filestorage.Open(w.data)
	require.NoError(w.t, err)
	defer closer.Close()
	out, current := []byte("FS30"), map[filestorage.OID]uint64{}
	for txn, err := range old.Transactions(filestorage.MagicSize) {
		require.NoError(w.t, err)
		if txn.TID == lost && !partly {
			continue
		}
		h, start := filestorage.TxnHeader{TID: txn.TID, Status: txn.Status}, len(out)
		var body []byte
		for r, err := range txn.Records() {
			require.NoError(w.t, err)
			if txn.TID == lost && body != nil {
				h.Status = filestorage.StatusPacked
				break
			}
			_, data, err := old.ReadRecord(r.Pos, nil)
			require.NoError(w.t, err)
			r.Prev, r.TxnPos = current[r.OID], uint64(start)
			current[r.OID] = uint64(start + filestorage.TxnHeaderSize + len(body))
			body = append(r.DataHeader.Append(body), data...)
		}
		h.Length = uint64(filestorage.TxnHeaderSize + len(body))
		head := h.Append(nil)
		out = slices.Concat(out, head, body, head[8:16])
	}
	require.NoError(w.t, os.Remove(w.data))
	require.NoError(w.t, os.RemoveAll(w.data+".index"))
	require.NoError(w.t, os.WriteFile(w.data, out, 0o644))
	w.open(fixtures.Open)
}

func TestATransactionThatARepairHasDroppedIsNoPack(t *testing.T) {
	for _, c := range []struct {
		name           string
		packed, lost   int // the last transaction that was packed before the backups, 0 for none; the dropped one
		partly, packOn bool
	}{
		{name: "in a file that was never packed", lost: 4},
		{name: "the first of all", lost: 0},
		{name: "a part of it", lost: 4, partly: true},
		{name: "after the packed ones", packed: 2, lost: 4},
		{name: "the first after the packed ones", packed: 2, lost: 3},
		{name: "one of the packed ones", packed: 3, lost: 1},
		{name: "and a pack follows", lost: 4, packOn: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			tids := []filestorage.TID{w.write(0, 1, 2, 3, 4, 5), w.write(10, 11), w.write(2), w.write(3),
				w.write(4, 1)}
			if c.packed > 0 {
				require.NoError(t, w.g.Pack(tids[c.packed]))
			}
			w.backup()
			w.write(5)
			w.backup()
			w.repair(tids[c.lost], c.partly)
			if w.write(5); c.packOn {
				w.pack()
			}
			before := names(t, w.repo, "z")
			refused := func() {
				for _, with := range []func(*BackupOptions){func(*BackupOptions) {}, full, killOld} {
					_, err := w.try(with)
					require.ErrorIs(t, err, fault.Diverged)
					require.ErrorContains(t, err, tids[c.lost].String())
					require.Equal(t, before, names(t, w.repo, "z"))
				}
				_, recorded := finding.Open(t.Context(), w.data, w.repo).Get(finding.LostTransactions)
				require.True(t, recorded)
			}
			refused()
			w.write(1, 2, 3, 4, 5)
			w.pack()
			refused()
			require.Equal(t, "full", w.backup(replaced).Action)
			w.whole()
			require.Empty(t, finding.Open(t.Context(), w.data, w.repo).All())
		})
	}
}

func TestAFileThatWasRewrittenWithoutALossIsBackedUp(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"a repair that has dropped nothing": func(w *world) { w.repair(0, false) },
		"a pack without Data.fs.old":        func(w *world) { w.pack(); require.NoError(t, os.Remove(w.data+".old")) },
		"two packs":                         func(w *world) { w.pack(); w.write(1); w.pack() },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.write(0, 1)
			w.write(1)
			w.backup()
			w.write(1)
			w.write(0)
			w.backup()
			change(w)
			require.Equal(t, "full", w.backup().Action)
			w.whole()
		})
	}
}
