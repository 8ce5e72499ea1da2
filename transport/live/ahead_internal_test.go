package live

import (
	"context"
	"errors"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
)

// PutBlobs takes two round trips where Append takes one.
func (m *memory) PutBlobs(_ context.Context, blobs iter.Seq2[blob.Blob, error], _ backend.Dir,
	_ func(int64)) error {
	m.mu.Lock()
	takes := 2 * m.takes
	m.mu.Unlock()
	time.Sleep(takes)
	m.mu.Lock()
	defer m.mu.Unlock()
	for b := range blobs {
		if m.loses > 0 {
			m.loses--
			return errors.New("the connection broke")
		}
		m.blobs[b.OID] = true
	}
	return nil
}

// frames returns how many frames with blobs the place has, and requires that it has those blobs.
func (m *memory) frames(t *testing.T, s *stream) (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, named := range s.now().named {
		if named.at >= len(m.bytes) {
			break
		}
		n++
		for _, b := range named.blobs {
			require.True(t, m.blobs[b.OID], "frame %d came before its blobs", n)
		}
	}
	return n
}

func TestATargetThatTakesNoBlobsIsTriedLessAndLess(t *testing.T) {
	sending(t, time.Second, func(m *memory, s *stream, commit func(...blob.Blob)) {
		m.change(func() { m.blobs, m.loses = make(map[filestorage.OID]bool), 1000 })
		commit(blob.Blob{ID: blob.ID{OID: 1}, Size: 1000})
		m.pass(10 * time.Minute)
		require.Greater(t, m.loses, 980)
		m.change(func() { m.loses = 0 })
		m.pass(time.Minute)
		require.Equal(t, 1, m.frames(t, s))
	})
}

func TestBlobsGoAheadOfTheirFrames(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	for _, loses := range []int{0, 1, 5} {
		sending(t, time.Hour, func(m *memory, s *stream, commit func(...blob.Blob)) {
			m.change(func() { m.takes, m.blobs, m.loses = roundTrip, make(map[filestorage.OID]bool), loses })
			const commits = 50
			for n := range commits {
				commit(blob.Blob{ID: blob.ID{OID: filestorage.OID(n)}, Size: 1000})
				for range 10 {
					m.pass(time.Millisecond)
					there := m.frames(t, s)
					if loses == 0 && n >= 20 {
						require.GreaterOrEqual(t, there, n-16, "a commit takes at most four round trips")
					}
				}
			}
			m.pass(time.Minute)
			require.Equal(t, commits, m.frames(t, s))
		})
	}
}
