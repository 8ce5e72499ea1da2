package s3

import (
	"crypto/sha256"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/s3test"
)

func TestTheStoredBytesDecideACreation(t *testing.T) {
	for name, c := range map[string]struct {
		fault s3test.Fault
		puts  int
	}{
		"no fault":               {s3test.Fault{}, 1},
		"a lost answer":          {s3test.Fault{LoseAnswer: true}, 1},
		"500 after the write":    {s3test.Fault{LoseAnswer: true, Status: 500, Code: "InternalError"}, 1},
		"412 after the write":    {s3test.Fault{LoseAnswer: true, Status: 412, Code: "PreconditionFailed"}, 1},
		"a lost request":         {s3test.Fault{LoseRequest: true}, 3},
		"a conflict":             {s3test.Fault{Status: 409, Code: "ConditionalRequestConflict"}, 3},
		"a conflict of any name": {s3test.Fault{Status: 409, Code: "Conflict"}, 3},
		"a bad gateway":          {s3test.Fault{Status: 502}, 3},
		"throttling with 503":    {s3test.Fault{Status: 503, Code: "SlowDown"}, 3},
		"throttling with 429":    {s3test.Fault{Status: 429, Code: "TooManyRequests"}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			s, b := begun(t)
			inject(s, 2, isPut, c.fault)
			require.NoError(t, b.Create(t.Context(), anEntry, []byte("first")))
			require.Equal(t, c.puts, count(s, isPut))
			inject(s, 2, isPut, c.fault)
			require.ErrorIs(t, b.Create(t.Context(), anEntry, []byte("later")), backend.ErrExists)
			requireStored(t, s, anEntry, []byte("first"))
		})
	}
}

func TestACreationWithoutAnyAnswerIsUnknown(t *testing.T) {
	s, b := begun(t)
	b.options.Timeout = 200 * time.Millisecond
	inject(s, always, anyRequest, s3test.Fault{LoseAnswer: true})
	err := b.Create(t.Context(), anEntry, []byte("first"))
	require.ErrorIs(t, err, backend.ErrUnknown)
	require.ErrorIs(t, err, fault.Unreachable)
}

func TestAKeyBehindADeleteMarkerIsReported(t *testing.T) {
	s := s3test.StartVersioned(t)
	s.Put("site/"+anEntry, []byte("first"))
	s.Delete("site/" + anEntry)
	err := writerOf(t, s).Create(t.Context(), anEntry, []byte("later"))
	if s3test.IsSeaweedFS() {
		require.NoError(t, err)
		return
	}
	require.ErrorContains(t, err, "delete marker")
	require.NotErrorIs(t, err, backend.ErrExists)
}

func TestAStoreWithoutTheConditionIsUsableAsAnArchive(t *testing.T) {
	conditional := func(r *s3test.Request) bool { return r.Header.Get("If-None-Match") != "" }
	for name, spoil := range map[string]func(*s3test.Server){
		"ignored": func(s *s3test.Server) { s.Intercept(s3test.IgnoreConditions) },
		"refused": func(s *s3test.Server) {
			inject(s, always, conditional, s3test.Fault{Status: 501, Code: "NotImplemented"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := s3test.Start(t)
			spoil(s)
			err := backend.ProveExclusive(t.Context(), writerOf(t, s))
			require.ErrorIs(t, err, backend.ErrNotExclusive)
			require.Contains(t, fault.Next(err), "archive=yes")

			s.Reset()
			archive := writerOf(t, s, "archive=yes")
			require.True(t, archive.Abilities().Has(backend.IsArchive))
			require.NoError(t, archive.Create(t.Context(), anEntry, []byte("first")))
			require.ErrorIs(t, archive.Create(t.Context(), anEntry, []byte("later")), backend.ErrExists)
			require.Zero(t, count(s, conditional))
			requireStored(t, s, markerName, []byte(`{"format":1,"archive":true}`+"\n"))

			s.Intercept(nil)
			unaware := writerOf(t, s)
			got, err := readFile(t, unaware, anEntry)
			require.NoError(t, err)
			require.Equal(t, "first", string(got))
			require.ErrorIs(t, unaware.Create(t.Context(), "log/next", nil), backend.ErrNotExclusive)
			mustPutFull(t, unaware, nil)
			require.ErrorIs(t, publishFull(t, unaware), backend.ErrNotExclusive)
		})
	}
}

func TestASmallFileCostsOneRequestAndNoDeletion(t *testing.T) {
	s, b := begun(t)
	mustPutFull(t, b, []byte("dropped"))
	require.NoError(t, b.Remove(t.Context(), inTransit(aFull), "other.tmp"))
	require.ErrorIs(t, publishFull(t, b), fs.ErrNotExist)
	mustPutFull(t, b, []byte("kept"))
	require.NoError(t, publishFull(t, b))
	require.Len(t, s.Requests(), 1)
	require.NotEmpty(t, s.Requests()[0].Header.Get("Content-MD5"))
	inject(s, always, isPut, accessDenied)
	mustPutFull(t, b, []byte("denied"))
	require.ErrorIs(t, publishFull(t, b), fs.ErrPermission)
	require.Zero(t, b.held.Load())
}

func TestOnlyDataAndBlobsHaveTheStorageClass(t *testing.T) {
	s, _ := begun(t)
	b := writerOf(t, s, "storage-class=standard_ia")
	for name, class := range map[string]string{aFull: "STANDARD_IA", "a.deltafszst": "STANDARD_IA",
		"blobs/00/a": "STANDARD_IA", "a.blobs": "", anEntry: "", "standby/a.fs": "", "journal/a/0": ""} {
		require.NoError(t, backend.WriteFile(t.Context(), b, name, []byte("x")))
		all := slices.DeleteFunc(s.Requests(), func(r s3test.Request) bool { return r.Method != "PUT" })
		require.Equal(t, class, all[len(all)-1].Header.Get("X-Amz-Storage-Class"), name)
		require.EqualValues(t, class, b.newUpload(name).StorageClass)
	}
}

func TestBlobsCostFewRequests(t *testing.T) {
	for _, c := range []struct{ size, requests, putsAgain int }{
		{100, 1, 1}, {smallBlob + 1, 2, 0}, {wholeBlob + 1, 8, 0},
	} {
		s, b := begun(t)
		content, from := noise(1, c.size), backend.Dir(t.TempDir())
		one := blob.Blob{ID: blob.ID{OID: filestorage.OID(7), TID: 3}, Size: int64(c.size),
			SHA256: sha256.Sum256(content)}
		name := blob.Store.Path(one.OID, one.TID)
		require.NoError(t, os.MkdirAll(filepath.Dir(from.Path(name)), 0o700))
		require.NoError(t, os.WriteFile(from.Path(name), content, 0o600))
		put := func(one blob.Blob) error {
			s.Reset()
			return b.PutBlobs(t.Context(), blob.Each([]blob.Blob{one}), from, nil)
		}
		require.ErrorIs(t, put(blob.Blob{ID: one.ID, Size: one.Size}), fault.Corrupt)
		require.Zero(t, count(s, isPut))
		require.NoError(t, put(one))
		require.Len(t, s.Requests(), c.requests)
		require.NoError(t, put(one))
		require.Equal(t, c.putsAgain, count(s, isPut))
		s.Put("site/"+name, []byte("short"))
		require.NoError(t, put(one))
		requireStored(t, s, name, content)
	}
}
