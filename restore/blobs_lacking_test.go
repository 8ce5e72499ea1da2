package restore_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
	"zodbrepl/restore/restoretest"
)

// A repository that was copied file by file while a backup ran has newer transactions than blobs.
func TestMissingBlobsNameTheNewestMomentThatLacksNone(t *testing.T) {
	s := newBlobSite(t)
	named := regexp.MustCompile(`with all blobs[^\n]*: zodbrepl recover --at (before:\w+)`)
	tids := []filestorage.TID{s.commit(5009), s.commit(5008), s.commit(5002), s.commit(5001)}
	s.backup()
	lose := func(oid filestorage.OID, tid filestorage.TID) {
		require.NoError(t, os.Remove(s.Repo.Path(blob.Store.Path(oid, tid))))
	}
	lose(5001, tids[3])
	lose(5002, tids[2])
	_, err := s.recover()
	require.ErrorContains(t, err, tids[2].String(), "the oldest one is named")
	at := named.FindStringSubmatch(fault.Next(err))
	require.NotNil(t, at, fault.Next(err))
	moment := restoretest.Moment(t, at[1])
	res, err := s.recover(func(o *restore.RecoverOptions) { o.At = moment })
	require.NoError(t, err)
	require.Equal(t, tids[1], res.LastTID)
	s.exact()

	_, err = s.recover(func(o *restore.RecoverOptions) { o.Output = "" })
	require.ErrorIs(t, err, fault.Corrupt)
	require.NotRegexp(t, named, fault.Next(err), "the Data.fs has the newest moment already")
	lose(5009, tids[0])
	require.NoError(t, os.RemoveAll(s.dir))
	_, err = s.recover()
	require.ErrorIs(t, err, fault.Corrupt)
	require.NotRegexp(t, named, fault.Next(err), "there is no such moment")
}

// packedSite has a blob of which no backup has two revisions, as a pack removed them before. It returns its tids: the
// pack was after the fourth.
func packedSite(t *testing.T) (*blobSite, []filestorage.TID) {
	s := newBlobSite(t)
	tids := []filestorage.TID{s.commit(5001, 5002)}
	s.backup()
	for range 3 {
		tids = append(tids, s.commit(5001))
	}
	require.NoError(t, s.G.Pack(tids[3]))
	for _, tid := range tids[:3] {
		require.NoError(t, os.Remove(filepath.Join(s.blobs, filestorage.Bushy.Path(5001, tid))))
	}
	s.backup()
	return s, tids
}

func TestAMomentWhoseBlobsWerePackedAwayNamesThoseBesideIt(t *testing.T) {
	s, tids := packedSite(t)
	_, err := s.recover(at(tids[3]))
	require.Contains(t, fault.Next(err), "the next one with all blobs: zodbrepl recover --at latest")
	_, err = s.recover()
	require.NoError(t, err)
	tids = append(tids, s.commit(5002))
	s.backup()
	_, err = s.recover(at(tids[2]))
	require.ErrorContains(t, err, "is missing 2 blobs of this recovery point; for example",
		"one is the current revision")
	_, err = s.recover(at(tids[3]))
	require.ErrorIs(t, err, fault.Corrupt)
	require.ErrorContains(t, err, "is missing 2 blobs of this recovery point, all of them old revisions; for example")
	require.ErrorContains(t, err, "no repository has it")
	require.NotContains(t, fault.Next(err), "zodbrepl repair", "no copy can have these blobs")
	require.Contains(t, fault.Next(err), "--skip-missing-blobs")
	near := regexp.MustCompile(`--at (\S+)`).FindAllStringSubmatch(fault.Next(err), -1)
	require.Len(t, near, 2, fault.Next(err))
	for i, want := range []filestorage.TID{tids[0], tids[4]} {
		moment := restoretest.Moment(t, near[i][1])
		res, err := s.recover(func(o *restore.RecoverOptions) { o.At, o.Discard = moment, true })
		require.NoError(t, err)
		require.Equal(t, want, res.LastTID)
		restoretest.RequireBlobs(t, s.out, s.dir)
	}
}

func TestABlobThatWasPackedAwayIsNoFaultOfADrill(t *testing.T) {
	s, tids := packedSite(t)
	s.commit(0, 5002) // a drill needs a root
	s.backup()
	for _, scratch := range []string{t.TempDir(), tightScratch(t)} {
		for earlier := filestorage.TID(0); earlier != tids[3]; { // one of two moments
			last, err := drill(t, s.Repo, scratch)
			require.NoError(t, err)
			require.True(t, last.OK)
			require.Zero(t, last.Moments[0].LackingBlobs)
			if earlier = last.Moments[1].LastTID; earlier == tids[3] {
				require.EqualValues(t, 2, last.Moments[1].LackingBlobs)
			}
		}
	}
}
