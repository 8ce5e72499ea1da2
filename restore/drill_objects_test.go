package restore_test

import (
	"encoding/binary"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// referring returns the data of an object that refers to others.
func referring(to ...filestorage.OID) []byte {
	b := []byte("\x80\x03capp\nFolder\n.\x80\x03(")
	for _, oid := range to {
		b = append(binary.BigEndian.AppendUint64(append(b, 'C', 8), uint64(oid)), 'Q')
	}
	return append(b, "t."...)
}

// drilled is a master whose backups are drilled.
type drilled struct {
	*restoretest.Pair
	t   *testing.T
	log *restoretest.Records
}

func newDrilled(t *testing.T) drilled {
	return drilled{restoretest.NewPair(t), t, new(restoretest.Records)}
}

func (d drilled) back(oid filestorage.OID, data []byte) filestorage.TID {
	tid, err := d.G.Commit("", "", fixtures.Record{OID: oid, Data: data})
	require.NoError(d.t, err)
	d.Backup()
	return tid
}

func (d drilled) drill(accept bool) (repository.Drill, error) {
	return restore.Drill(d.t.Context(), restore.DrillOptions{Place: d.Repo, Scratch: d.t.TempDir(),
		AcceptDangling: accept, RecoverOptions: restore.RecoverOptions{Log: slog.New(d.log)}})
}

func (d drilled) mustPass(accept bool, missing int64) {
	d.t.Helper()
	res, err := d.drill(accept)
	require.NoError(d.t, err)
	require.Equal(d.t, missing, res.Moments[0].Missing)
}

func TestADrillFindsAnUnreadableObjectUntilItIsRepaired(t *testing.T) {
	d := newDrilled(t)
	d.back(0, referring())
	d.back(1, referring())
	whole := d.back(0, referring(1))
	d.back(1, make([]byte, 30))
	_, err := d.drill(true)
	require.ErrorIs(t, err, fault.Corrupt)
	require.ErrorContains(t, err, "oid 0000000000000000 (app.Folder) refers to it; it was whole at "+whole.String())
	d.back(1, referring())
	for range 20 { // also if the earlier moment has the damage
		d.mustPass(false, 0)
	}
}

func TestAnOldDanglingReferenceIsReportedOnceAndANewOneFails(t *testing.T) {
	d := newDrilled(t)
	d.back(0, referring(7))
	d.back(0, referring(7, 0))
	for range 2 {
		d.mustPass(false, 1)
		require.Equal(t, 1, d.log.Count("refers to missing objects"))
	}
	d.back(0, referring(7, 8))
	for range 2 {
		_, err := d.drill(false)
		require.ErrorContains(t, err, "new references to 1 missing object; the first: oid 0000000000000008")
	}
	d.mustPass(true, 2)
	d.mustPass(false, 2)

	d.back(0, referring(7))
	d.mustPass(false, 1)
	d.back(0, referring(7, 8))
	_, err := d.drill(false)
	require.Error(t, err, "one that was repaired is new when it comes back")
}

func TestTheFirstDrillDoesNotTakeANewDanglingReferenceForAnOldOne(t *testing.T) {
	d := newDrilled(t)
	d.back(0, referring(7))
	d.back(0, referring(7, 8))
	_, err := d.drill(false)
	require.ErrorContains(t, err, "oid 0000000000000008")
	d.back(0, referring(7))
	d.mustPass(false, 1)
}

func TestMoreDanglingReferencesThanAreListedAreCounted(t *testing.T) {
	d := newDrilled(t)
	var many []filestorage.OID
	for oid := range filestorage.OID(3 * objects.Listed) {
		many = append(many, 1+oid)
	}
	d.back(0, referring(many...))
	d.mustPass(false, 3*objects.Listed)
	d.mustPass(false, 3*objects.Listed)
	d.back(0, referring(append(many, 1<<20)...))
	_, err := d.drill(false)
	require.ErrorContains(t, err, "new references to 1 missing object")
}
