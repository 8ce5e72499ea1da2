package s3

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
)

const twoParts = minPart + 100

func TestALaterProcessResumesAnUpload(t *testing.T) {
	s, b := begun(t)
	content := noise(1, 3*minPart+100)
	inject(s, always, isPart2, accessDenied)
	_, err := putFull(t, b, content)
	require.ErrorIs(t, err, fs.ErrPermission)
	require.NoError(t, b.Close())

	s.Intercept(s3test.Pages(2))
	b = writerOf(t, s)
	require.Equal(t, minPart, mustPutFull(t, b, content))
	require.NoError(t, publishFull(t, b))
	requireStored(t, s, aFull, content)
	require.Empty(t, s.Uploads())
}

func TestTwoHostsNeverMixTheirUploads(t *testing.T) {
	s, first := begun(t)
	s.Intercept(func(r *s3test.Request) s3test.Fault {
		s3test.IgnoreConditions(r)
		return s3test.DenyDelete(r)
	})
	second, ours, theirs := writerOf(t, s), noise(1, twoParts), noise(1, twoParts)
	theirs[twoParts-1]++
	mustPutFull(t, first, ours)
	require.Equal(t, twoParts, mustPutFull(t, second, theirs))
	require.NoError(t, publishFull(t, first))
	require.ErrorIs(t, publishFull(t, second), backend.ErrExists)
	require.NoError(t, second.Remove(t.Context(), inTransit(aFull)), "it needs no right to abort")
	requireStored(t, s, aFull, ours)
}

func TestAPartThatAnotherHostReplacedIsNotPublished(t *testing.T) {
	s, b := begun(t)
	mustPutFull(t, b, noise(1, twoParts))
	theirs := *b.puts[inTransit(aFull)].upload
	theirs.parts = make([]part, 2)
	require.NoError(t, theirs.sendPart(t.Context(), 1, inMemory(noise(2, 100))))
	if err := publishFull(t, b); err == nil { // the store has kept both versions of the part
		requireStored(t, s, aFull, noise(1, twoParts))
	} else {
		require.ErrorContains(t, err, "changed by another host")
		require.Empty(t, s.List("site/"+aFull))
	}
}

func TestAnUploadIsPublishedDespite(t *testing.T) {
	content := noise(1, twoParts)
	for name, fault := range map[string]func(*s3test.Server){
		"a lost answer, and an ETag that is no MD5": func(s *s3test.Server) {
			s.Intercept(func(r *s3test.Request) s3test.Fault {
				if r.Method == "GET" {
					return s3test.Fault{AnswerHeader: http.Header{"Etag": {`"opaque"`}}}
				}
				return s3test.Fault{LoseAnswer: isCompletion(r)}
			})
		},
		"an error with the status 200": func(s *s3test.Server) {
			inject(s, 1, isCompletion, s3test.Fault{Status: 200, Code: "InternalError"})
		},
		"a completion without conditions": func(s *s3test.Server) {
			inject(s, 1, isCompletion, s3test.Fault{Status: 501, Code: "NotImplemented"})
		},
		"no right to list uploads": func(s *s3test.Server) {
			inject(s, always, (*s3test.Request).IsListing, accessDenied)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, b := begun(t)
			fault(s)
			mustPutFull(t, b, content)
			require.NoError(t, publishFull(t, b))
			requireStored(t, s, aFull, content)
		})
	}
}

func TestAnUploadThatNobodyCanResumeIsAborted(t *testing.T) {
	s, b := begun(t)
	inject(s, always, isPut, s3test.Fault{AnswerHeader: http.Header{"Etag": {`"opaque"`}}})
	mustPutFull(t, b, noise(1, twoParts))
	require.Len(t, s.Uploads(), 1)
	require.NoError(t, b.Close())
	require.Empty(t, s.Uploads())
}

func TestAFailedUploadThatNobodyCanResumeIsAborted(t *testing.T) {
	s, b := begun(t)
	inject(s, always, isPut, s3test.Fault{Status: 403, Code: "AccessDenied"})
	_, err := b.Put(t.Context(), inTransit(aFull), stream{bytes.NewReader(noise(1, twoParts))}, twoParts, nil)
	require.ErrorContains(t, err, "s3:PutObject")
	require.Empty(t, s.Uploads())
}

// stream is sequential content.
type stream struct{ *bytes.Reader }

func (stream) Sequential() {}

func (s stream) ReadAt(p []byte, at int64) (int, error) {
	if at != s.Size()-int64(s.Len()) {
		return 0, errors.New("read out of order")
	}
	return s.Read(p)
}

func TestSequentialContentIsReadOnceAndRetriedFromItsBuffer(t *testing.T) {
	s, b := begun(t)
	content := noise(1, twoParts)
	mustPutFull(t, writerOf(t, s), content) // a process that dies
	inject(s, 2, isPart2, s3test.Fault{LoseRequest: true})
	sent, err := b.Put(t.Context(), inTransit(aFull), stream{bytes.NewReader(content)}, twoParts, nil)
	require.NoError(t, err)
	require.EqualValues(t, twoParts, sent)
	require.NoError(t, publishFull(t, b))
	requireStored(t, s, aFull, content)
	require.Empty(t, s.Uploads())
	require.True(t, b.buffers.TryAcquire(maxBuffered), "a buffer was not returned")
}

func TestHugeFilesFitTheLimitsOfPartsAndMemory(t *testing.T) {
	for _, size := range []int64{1, minPart * maxParts, minPart*maxParts + 1, 700 << 30, 5000 << 30} {
		require.GreaterOrEqual(t, partSize(size)*maxParts, size)
	}
	content := bytes.Repeat([]byte("1234567"), maxBuffered/7+1)
	p := &payload{content: stream{bytes.NewReader(content)}, size: int64(len(content))}
	release, err := New(Location{}, Options{}).buffer(t.Context(), p)
	require.NoError(t, err)
	defer release()
	require.NoFileExists(t, p.content.(*os.File).Name())
	require.NoError(t, p.hash(t.Context()))
	require.Equal(t, md5.Sum(content), p.md5)
}

func TestFilesThatWaitForTheirNamesTakeBoundedMemory(t *testing.T) {
	s, b := begun(t)
	content := noise(1, maxHeld/16)
	for i := range 17 {
		_, err := b.Put(t.Context(), fmt.Sprint(i), bytes.NewReader(content), int64(len(content)), nil)
		require.NoError(t, err)
	}
	require.Equal(t, []string{"site/16"}, s.Uploads())
	require.NoError(t, b.Replace(t.Context(), "16"))
	requireStored(t, s, "16", content)
}
