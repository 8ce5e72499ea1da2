package standby_test

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/diff"
	"zodbrepl/restore/node"
	"zodbrepl/restore/restoretest"
	"zodbrepl/restore/standby"
)

// lookUnfinished damages the transaction at a position, so that a scan may take it for the end of the file.
func lookUnfinished(p *restoretest.Pair, pos int64) {
	restoretest.Overwrite(p.T, p.Data, pos+16, []byte{byte(filestorage.StatusVoted)})
}

func TestAnAdoptionSavesTheBytesThatItCannotCompare(t *testing.T) {
	p := restoretest.Following(t)
	end := p.Newest().Position
	require.NoError(t, os.Remove(node.StatePath(p.Data)))
	p.Write(1)
	lookUnfinished(p, end)
	tail := p.StandbyBytes()[end:]
	_, err := p.Watch()
	require.NoError(t, err)
	restoretest.RequireSame(t, tail, restoretest.Read(t, p.Data+".tr0"))
}

func TestAnAdoptionTruncatesNothingForADamagedIncrement(t *testing.T) {
	p := restoretest.FollowingWith(t, "none")
	p.Grow(1)
	own := restoretest.Read(t, p.G.Path())
	p.Enlarge(3 << 20)
	restoretest.Change(t, p.DataFileOf(p.Step(1, restoretest.Uncompressed).Boundary), func(b []byte) []byte {
		b[len(b)-20]++
		return b
	})
	require.NoError(t, os.Remove(node.StatePath(p.Data)))
	require.NoError(t, os.WriteFile(p.Data, own, 0o644))
	_, err := p.Watch()
	require.ErrorIs(t, err, fault.Corrupt)
	restoretest.RequireSame(t, own, p.StandbyBytes())
}

func TestASavedFileWithADamagedMagicKeepsItsBlobs(t *testing.T) {
	p := restoretest.Following(t)
	tid := p.StepBlobs(900).LastTID
	_, err := p.Watch(p.WithBlobs)
	require.NoError(t, err)
	saved, named := p.Data+diff.DivergedExt+tid.String(), p.NamedBlobs()
	require.NoError(t, os.WriteFile(saved, append([]byte("XX"), p.StandbyBytes()[2:]...), 0o644))
	p.StepBlobs(900)
	p.PackMaster()
	p.StepBlobs(901)
	_, err = p.Watch(p.WithBlobs, func(o *standby.WatchOptions) { o.Blobs.Grace = 0 })
	require.NoError(t, err)
	require.NotContains(t, p.NamedBlobs(), named[0])
	has, err := blob.InDirectory(saved + diff.BlobsExt)(named[0])
	require.NoError(t, err)
	require.True(t, has)
}

func TestAFullDoesNotReplaceACommitThatDamageHides(t *testing.T) {
	restoretest.Simulate(t, func(t *testing.T) {
		p := restoretest.Following(t)
		old := restoretest.Read(t, p.G.Path())
		_, err := p.G.Commit("", "beyond the end hash", fixtures.Record{OID: 1, Data: make([]byte, 1<<17)})
		require.NoError(t, err)
		p.Step(1)
		w := p.Start() // it has its index, and so does not read the file again
		p.UntilApplied(p.Newest())
		synctest.Wait()
		lookUnfinished(p, int64(len(old)))
		restoretest.Overwrite(t, p.Data, int64(len(old))+12, []byte{1}) // and its length leads past the end
		own := p.StandbyBytes()
		require.NoError(t, p.G.Close())
		require.NoError(t, os.WriteFile(p.G.Path(), old, 0o644))
		restoretest.BackupUnrecorded(p)
		p.Ship()
		p.Until("it has read the full backup", func(st node.State) bool {
			return st.Applied.Whole || st.Condition.Name != node.ConditionCurrent
		})
		require.NoError(t, w.Stop(t))
		restoretest.RequireSame(t, own, p.StandbyBytes())
		require.Contains(t, p.State().Condition.Message, "cannot be compared with the full backup")
	})
}
