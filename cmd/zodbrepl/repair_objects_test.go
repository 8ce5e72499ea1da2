package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/siterepair"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/testing/testkit"
)

const lostOID filestorage.OID = 5000

// losingSite is a master with a target, whose objects a test writes by hand.
type losingSite struct{ *offsite }

func newLosingSite(t *testing.T) losingSite { return losingSite{newOffsite(t, "directory")} }

// recordOf returns the data of an object of a class in the module app, which refers to objects of the class app.Item.
func recordOf(class string, to ...filestorage.OID) []byte {
	b := []byte("\x80\x03capp\n" + class + "\n.\x80\x03(")
	for _, oid := range to {
		b = binary.BigEndian.AppendUint64(append(b, 'C', 8), uint64(oid))
		b = append(b, "capp\nItem\n\x86Q"...)
	}
	return append(b, "t."...)
}

func (s losingSite) commit(records ...fixtures.Record) filestorage.TID {
	g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	defer g.Close()
	tid, err := g.Commit("", "", records...)
	require.NoError(s.t, err)
	return tid
}

func (s losingSite) referTo(oids ...filestorage.OID) {
	s.commit(fixtures.Record{OID: 4000, Data: recordOf("Folder", oids...)})
}

// loseFromChain backs up a state with lostOID, and then one without it. It returns the last moment of the first.
func (s losingSite) loseFromChain(class string) filestorage.TID {
	without := s.read(s.data)
	whole := s.commit(fixtures.Record{OID: lostOID, Data: recordOf(class)})
	s.backup()
	require.NoError(s.t, os.WriteFile(s.data, without, 0o640))
	s.referTo(lostOID)
	s.run(0, "backup A -r repo --target WRITE --replaced")
	return whole
}

func (s losingSite) hasFinding(kind finding.Kind) bool {
	_, ok := finding.Open(s.t.Context(), s.data, nil).Get(kind)
	return ok
}

func TestRepairListsEveryLostObjectAndChangesNothingInADryRun(t *testing.T) {
	s := newLosingSite(t)
	var oids []filestorage.OID
	var whole, broken []fixtures.Record
	for i := range filestorage.OID(objects.Listed + 1) {
		oids = append(oids, 10000+i)
		whole = append(whole, fixtures.Record{OID: 20000 + i, Data: recordOf("Item")})
		broken = append(broken, fixtures.Record{OID: 20000 + i, Data: make([]byte, 9)})
	}
	s.backup()
	moment := s.commit(whole...) // in no backup of its own
	s.commit(broken...)
	s.referTo(oids...)
	s.backup()

	out := s.run(4, "repair A -r repo --dry-run")
	require.Equal(t, len(oids), strings.Count(out, "refers to it; no backup has it whole\n"))
	require.Equal(t, len(oids), strings.Count(out, "\nNOT REPAIRED oid ")-len(oids))
	require.Contains(t, out, "--list lost-objects.json")

	var stdout bytes.Buffer
	require.Equal(t, 4, run(s.with("zodbrepl", "repair", "--dry-run", "--json"), &stdout, io.Discard))
	require.NoError(t, checkJSON("repair", stdout.Bytes()))
	var doc siterepair.Result
	require.NoError(t, json.Unmarshal(stdout.Bytes(), &doc))
	require.False(t, doc.OK)
	require.True(t, doc.IsSearched)
	require.Len(t, doc.Lost, 2*len(oids))
	require.Equal(t, moment, doc.Lost[len(doc.Lost)-1].Whole)
	require.False(t, s.hasFinding(finding.DanglingReferences))
}

func TestACopyThatCannotBeReadIsNotOneWithoutTheObject(t *testing.T) {
	s := newLosingSite(t)
	whole := s.loseFromChain("Item")
	damage := func(dir string) {
		fulls, err := filepath.Glob(dir + "/*.fs*")
		require.NoError(t, err)
		content := flipLast(s.read(fulls[0]))
		require.NoError(t, os.Remove(fulls[0]))
		require.NoError(t, os.WriteFile(fulls[0], content, 0o640))
	}
	script := fmt.Sprintf("restore_objects.py .* %s@%s .*-r ", lostOID, whole)
	require.Regexp(t, script+"repo", s.run(4, "repair A -r repo --dry-run"))

	damage("repo")
	out := s.run(4, "repair A -r repo --dry-run")
	require.Regexp(t, script+s.dir, out)
	require.NotContains(t, out, "could not be searched")

	damage(s.dir)
	out = s.run(4, "repair A -r repo --dry-run")
	require.Contains(t, out, "it was not found, but not all backups could be read")
	require.NotContains(t, out, "no backup has")
}

func TestAnotherObjectUnderTheSameOIDIsNoWholeState(t *testing.T) {
	s := newLosingSite(t)
	s.loseFromChain("Other")
	out := s.run(4, "repair A -r repo")
	require.Contains(t, out, "its oid was also given to a app.Other; no backup has it whole")
	require.NotContains(t, out, "restore_objects.py")
}

func TestReferencesThatFailNoDrillDoNotFailARepair(t *testing.T) {
	s := newLosingSite(t)
	s.referTo(lostOID) // before the first backup
	blob := s.upload(2, "second")
	s.backup()

	require.NoError(t, os.Remove(blob))
	require.Regexp(t, "restored .*\naccepted: .*the backups were not searched\n.*repeat this command",
		s.run(0, "repair A -r repo"))
	out := s.run(0, "repair A -r repo")
	require.Contains(t, out, "no backup has it whole")
	require.NotContains(t, out, "nothing needs a repair")
	require.False(t, s.hasFinding(finding.DanglingReferences))

	s.referTo(lostOID, lostOID+1)
	s.backup()
	accept := stepIn(t, s.run(4, "repair A -r repo"), "drill")
	require.True(t, s.hasFinding(finding.DanglingReferences))
	s.run(0, accept+" --scratch out")
	require.Equal(t, 2, strings.Count(s.run(0, "repair A -r repo"), "accepted: "))
	require.False(t, s.hasFinding(finding.DanglingReferences))
}

func TestRecordsOfPython2DoNotFailARepair(t *testing.T) {
	s := newLosingSite(t)
	s.commit(fixtures.Record{OID: lostOID, Data: []byte("capp\nItem\n.U\x01\xe4.")})
	s.backup()
	s.run(4, "check-fs -f "+s.data+" --objects")

	out := s.run(0, "repair A -r repo")
	require.Contains(t, out, "zodbupdate")
	require.Contains(t, out, "nothing needs a repair")
	require.True(t, s.hasFinding(finding.DamagedObjects))
}

func TestRepairSaysThatAFailedDrillRemains(t *testing.T) {
	s := newLosingSite(t)
	s.backup()
	s.referTo(lostOID)
	s.backup()
	s.run(4, "drill -r repo --scratch out")

	s.commit(fixtures.Record{OID: lostOID, Data: recordOf("Item")})
	s.run(0, "backup A -r repo")
	require.Contains(t, s.run(0, "repair A -r repo"), "zodbrepl drill -r")
	s.run(0, "drill -r repo --scratch out")
	require.NotContains(t, s.run(0, "repair A -r repo"), "drill")
}

func TestTheSearchForLostObjectsDownloadsNoFileTwice(t *testing.T) {
	testkit.Long(t, "it makes a site of its own")
	s := newPatchedSite(t, true)
	s.words["LATE"] = s.memory.URL("late", "key=none") // its oldest full backup is large
	s.run(0, "backup --full --target LATE")
	s.store(fixtures.Record{OID: 4000, Data: recordOf("Folder", lostOID)})
	s.run(0, "backup --target LATE --target WRITE")

	s.requireReadOnce(4, "repair -f "+s.data+" -r READ")
	files, again := s.count(func() { s.run(4, "repair -f "+s.data+" -r LATE") })
	require.NotZero(t, files)
	require.Empty(t, again)
}

func TestAReplacedUnreadableRecordNoLongerFailsARepair(t *testing.T) {
	for _, isBackedUp := range []bool{false, true} {
		t.Run(fmt.Sprint("backed up: ", isBackedUp), func(t *testing.T) {
			s := newLosingSite(t)
			s.commit(fixtures.Record{OID: lostOID, Data: recordOf("Item")})
			s.backup()
			s.commit(fixtures.Record{OID: lostOID, Data: make([]byte, 9)})
			if isBackedUp {
				s.backup()
			}
			require.Contains(t, s.run(4, "repair A -r repo"), "--commit: PYTHON")
			require.True(t, s.hasFinding(finding.DamagedObjects))

			s.commit(fixtures.Record{OID: lostOID, Data: recordOf("Item")})
			require.Contains(t, s.run(0, "repair A -r repo"), "nothing needs a repair")
			require.False(t, s.hasFinding(finding.DamagedObjects))
		})
	}
}

func TestAStandbySendsItsLostObjectsToTheMaster(t *testing.T) {
	s := newLosingSite(t)
	s.backup()
	s.referTo(lostOID)
	s.backup()
	s.run(0, "watch --once B --from READ")

	out := s.run(4, "repair B -r READ")
	require.Contains(t, out, "NOT REPAIRED oid "+lostOID.String())
	require.Contains(t, out, "run zodbrepl repair on the master")
	require.Empty(t, finding.Open(t.Context(), "b/Data.fs", nil).All())
}
