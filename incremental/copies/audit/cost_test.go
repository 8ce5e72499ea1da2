package audit_test

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/restoretest"
)

// emptyFile is an entry of a listing.
type emptyFile struct {
	fs.FileInfo
	name string
}

func (f emptyFile) Name() string    { return f.name }
func (emptyFile) Size() int64       { return 0 }
func (emptyFile) Mode() fs.FileMode { return 0 }
func (emptyFile) Sys() any          { return nil }

// listBlobs makes a new full backup list so many more blobs, which only the listings of the target show.
func (s *site) listBlobs(count int) {
	ctx := s.ctx
	full := s.Step(1, restoretest.AsFull, s.BackingUpBlobs)
	var list bytes.Buffer
	w, dirs := blob.NewWriter(&list), map[string][]fs.DirEntry{}
	for oid := range filestorage.OID(count) {
		require.NoError(s.t, w.Write(blob.Blob{ID: blob.ID{OID: 1<<20 + oid, TID: full.LastTID}, State: blob.Stored}))
		dir, name := path.Split(blob.Store.Path(1<<20+oid, full.LastTID))
		dirs[dir] = append(dirs[dir], fs.FileInfoToDirEntry(emptyFile{name: name}))
	}
	require.NoError(s.t, w.Close())
	e, err := repository.ReadLog(s.Repo).Read(ctx, full.Entry.Name)
	require.NoError(s.t, err)
	*e.Data.Blobs = history.BlobList{File: e.Data.Blobs.File, Count: int64(count),
		SHA256: history.HashOf(list.Bytes())}
	e.Data.Sum(nil)
	entry, err := e.Encode()
	require.NoError(s.t, err)
	for _, dir := range []backend.Dir{s.Repo, s.Shipped} {
		require.NoError(s.t, errors.Join(backend.WriteFile(ctx, dir, e.Name.Path(), entry),
			backend.WriteFile(ctx, dir, e.Data.Blobs.File, list.Bytes())))
	}
	s.counted.list = func(dir string) []fs.DirEntry {
		stored, _ := s.Shipped.List(ctx, dir)
		return append(stored, dirs[dir+"/"]...)
	}
}

func TestTheAuditOfManyBlobsTakesFewRequests(t *testing.T) {
	s := newSite(t)
	s.listBlobs(200_000)
	s.wait(0)
	turns, round := 0, int64(0)
	for range audit.Period / time.Minute {
		require.NoError(t, s.turn(s.target).Damage)
		if n := s.counted.requests.Swap(0); n > 0 {
			turns, round = turns+1, round+n
			require.LessOrEqual(t, n, int64(20))
		}
		s.wait(time.Minute)
	}
	require.NotZero(t, s.record(s.target, auditstate.Present).Since)
	require.Equal(t, 17, turns)
	const locks = 80
	t.Logf("%d requests in a round", round)
	require.LessOrEqual(t, float64(round+locks)*24/audit.Period.Hours(), 500.0)
}

func TestTheRequestsDoNotFollowTheLengthOfTheLog(t *testing.T) {
	abridge(t)
	requests := func(deltas int) int64 {
		s := newSite(t)
		for range 2 {
			s.Step(1, restoretest.AsFull, s.BackingUpBlobs)
			for range deltas {
				s.StepBlobs(901)
			}
		}
		for n := range int64(7 + deltas) { // only the target retains the old chains
			s.harm(s.Repo.Path(history.Name{Epoch: 1, Number: n + 1}.Path()), "removed")
		}
		s.nextDay(s.target)
		s.counted.requests.Store(0)
		require.Equal(t, audit.Result{IsComplete: true}, s.nextDay(s.target))
		return s.counted.requests.Load()
	}
	require.Equal(t, requests(3), requests(12))
}
