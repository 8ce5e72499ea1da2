package live_test

import (
	"context"
	"iter"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/verify"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport/live"
)

// strict is a target that requires the blobs of a frame before the frame.
type strict struct {
	backend.Dir
	s *site
}

func (d strict) Extend(ctx context.Context, name string, at int64, content []byte) error {
	d.check(ctx, name, at, content)
	return d.Dir.Extend(ctx, name, at, content)
}

func (d strict) Append(ctx context.Context, name string, at int64, content []byte) error {
	d.check(ctx, name, at, content)
	return d.Dir.Append(ctx, name, at, content)
}

func (d strict) check(ctx context.Context, name string, at int64, content []byte) {
	before, _ := os.ReadFile(d.Path(name))
	content = append(before[:at:at], content...)
	var dec journal.Decoder
	for {
		f, n, err := dec.Next(content)
		if err != nil || n == 0 {
			return
		}
		if content = content[n:]; f == nil {
			continue
		}
		for _, named := range f.Blobs {
			d.s.brought.Add(1)
			if err := blob.Check(ctx, blob.In(d.Dir), named); err != nil {
				d.s.early.Add(1)
			}
		}
	}
}

func TestBlobsTravelWithTheJournal(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		blobs := filepath.Join(t.TempDir(), "blobs")
		s.o.Blobs.Directory = blobs
		s.o.Targets[0].Place = strict{s.target, s}
		restoretest.CommitBlobs(t, s.g, blobs, 9001)
		s.run()
		s.until(s.target, "the first increment")
		before := s.backups.Load()
		for i := range 5 {
			restoretest.CommitBlobs(t, s.g, blobs, 9001, filestorage.OID(9002+i))
			s.commit(1)
			s.until(s.target, "a commit with blobs")
		}
		require.Equal(t, before, s.backups.Load(), "no increment was needed")
		require.GreaterOrEqual(t, s.brought.Load(), int64(10))
		require.Zero(t, s.early.Load(), "a frame came before its blobs")
		require.NoError(t, s.end())
		for _, d := range []backend.Dir{s.o.Repository, s.target} {
			res, err := verify.Repository(t.Context(), d, verify.Options{})
			require.NoError(t, err)
			require.EqualValues(t, 11, res.Blobs)
			require.Empty(t, res.Warnings)
		}
	})
}

// apart is a target that must not get blobs from a shipment and beside it at once: both would write the same file.
type apart struct {
	backend.Dir
	sending, both atomic.Int64
}

func (a *apart) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from backend.Dir,
	progress func(int64)) error {
	a.both.Add(a.sending.Load())
	return a.Dir.PutBlobs(ctx, blobs, from, progress)
}

func TestBlobsWaitForAShipment(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.o.Every = 100 * time.Millisecond
		s.o.Blobs.Directory = filepath.Join(t.TempDir(), "blobs")
		place, ship := &apart{Dir: s.target}, s.o.Targets[0].Ship
		s.o.Targets[0] = live.Target{Place: place, Ship: func(ctx context.Context, known bool) error {
			place.sending.Add(1)
			defer place.sending.Add(-1)
			time.Sleep(300 * time.Millisecond)
			return ship(ctx, known)
		}}
		restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001)
		s.run()
		s.until(s.target, "the first increment")
		for before := s.backups.Load(); s.backups.Load() < before+2; {
			restoretest.CommitBlobs(t, s.g, s.o.Blobs.Directory, 9001)
			s.commit(1)
			time.Sleep(20 * time.Millisecond)
		}
		s.until(s.target, "blobs and increments")
		require.Zero(t, place.both.Load())
		require.NoError(t, s.end())
	})
}
