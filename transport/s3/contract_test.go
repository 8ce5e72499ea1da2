package s3

import (
	"fmt"
	"io/fs"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/transport/placetest"
)

func TestABucketIsAPlace(t *testing.T) {
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		s, b := begun(t)
		return placetest.Place{Place: b, Large: 2*minPart + 1000, Sub: func(name string) backend.Place {
			return openURL(t, s.URL("site/"+name), Options{})
		}}
	})
}

// Its large files are small, because it resumes no upload.
func TestTheBucketInMemoryIsAPlace(t *testing.T) {
	m := s3test.StartMemory(t)
	var places atomic.Int64
	placetest.Contract(t, func(t *testing.T) placetest.Place {
		prefix := fmt.Sprint("site", places.Add(1))
		b := openURL(t, m.URL(prefix), Options{MayBegin: true})
		require.NoError(t, b.beginWrite(t.Context(), true))
		return placetest.Place{Place: b, Large: 900, Sub: func(name string) backend.Place {
			return openURL(t, m.URL(prefix+"/"+name), Options{})
		}}
	})
}

func TestTheBucketInMemoryLocksAsAServerDoes(t *testing.T) {
	locks := func(t *testing.T, url string, ofRemoved error) {
		ctx, o := t.Context(), Options{MayBegin: true}
		require.NoError(t, openURL(t, url, o).Create(ctx, anEntry, []byte("a")))
		b := openURL(t, url+"&lock=35d", o)
		require.NoError(t, b.ProveLock(ctx))
		left, err := b.LockLeft(ctx, anEntry)
		require.NoError(t, err)
		require.Zero(t, left)
		require.NoError(t, b.ExtendLock(ctx, anEntry))
		require.NoError(t, b.lockUntil(ctx, anEntry, time.Now().Add(day)))
		left, err = b.LockLeft(ctx, anEntry)
		require.NoError(t, err)
		require.Equal(t, 43*day, left.Round(day), "a lock is never shortened")
		require.NoError(t, b.Remove(ctx, anEntry))
		require.ErrorIs(t, b.ExtendLock(ctx, anEntry), ofRemoved)
	}
	ofServer := fs.ErrNotExist
	if s3test.IsSeaweedFS() { // the audit finds a missing file by its listings
		ofServer = nil
	}
	t.Run("server", func(t *testing.T) { locks(t, s3test.StartLocked(t).URL("site"), ofServer) })
	t.Run("memory", func(t *testing.T) { locks(t, s3test.StartMemory(t).URL("site"), fs.ErrNotExist) })
}
