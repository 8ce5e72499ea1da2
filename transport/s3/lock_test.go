package s3

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/s3test"
)

func TestALockIsDatedByTheStoreAndNeverShortened(t *testing.T) {
	s := s3test.StartLocked(t)
	b, there := writerOf(t, s, "lock=35d"), time.Now().Add(10*time.Minute)
	inject(s, always, anyRequest, s3test.Fault{AnswerHeader: map[string][]string{
		"Date": {there.UTC().Format("Mon, 02 Jan 2006 15:04:05 GMT")}}})
	mustPutFull(t, b, noise(1, minPart+1))
	require.NoError(t, publishFull(t, b))
	require.NoError(t, writerOf(t, s, "lock=1d").ProveLock(t.Context()))
	for _, name := range []string{aFull, markerName} {
		until, err := b.lockedUntil(t.Context(), name)
		require.NoError(t, err)
		require.WithinDuration(t, there.Add(43*day), until, time.Minute, name)
	}
	for _, name := range []string{probeName, "zodbrepl.news", "standby/a", "readers/a", "findings/a"} {
		require.NoError(t, b.Create(t.Context(), name, []byte("a")))
		until, err := b.lockedUntil(t.Context(), name)
		require.NoError(t, err)
		require.Zero(t, until, name)
	}
}

func TestAStoreThatIgnoresLocksIsRefused(t *testing.T) {
	s := s3test.StartLocked(t)
	s.Intercept(func(r *s3test.Request) s3test.Fault {
		r.Header.Del("X-Amz-Object-Lock-Mode")
		r.Header.Del("X-Amz-Object-Lock-Retain-Until-Date")
		return s3test.Fault{}
	})
	b := writerOf(t, s, "lock=35d")
	require.ErrorContains(t, b.ProveLock(t.Context()), "ignores the lock of a new object")
	inject(s, always, func(r *s3test.Request) bool { return isPut(r) && r.Query.Has("retention") },
		s3test.Fault{Status: 204})
	require.ErrorIs(t, b.ProveLock(t.Context()), errors.ErrUnsupported)
}

func TestAResumedUploadMayHaveAnEarlierLock(t *testing.T) {
	s, content := s3test.StartLocked(t), noise(1, minPart+1)
	for _, isResumed := range []bool{false, true} {
		b := writerOf(t, s, "lock=35d")
		mustPutFull(t, b, content)
		at, err := b.Activity()
		require.NoError(t, err)
		require.Equal(t, isResumed, at.Reused)
	}
}
