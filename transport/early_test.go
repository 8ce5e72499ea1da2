package transport

import (
	"context"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures/fixturetest"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
)

// together is a place whose names are created only when all blobs are there, or not at all.
type together struct {
	backend.Place
	sent    sync.Once
	arrived chan struct{} // closed when the first blobs are there
	refuses error         // the answer to a creation; the blobs never arrive then
}

func (p *together) Abilities() backend.Abilities { return backend.AbilitiesOf(p.Place) }

func (p *together) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from backend.Dir,
	progress func(int64)) error {
	if p.refuses != nil {
		<-ctx.Done()
		return ctx.Err()
	}
	defer p.sent.Do(func() { close(p.arrived) })
	return p.Place.PutBlobs(ctx, blobs, from, progress)
}

func (p *together) Create(ctx context.Context, name string, content []byte) error {
	if p.refuses != nil {
		return p.refuses
	}
	select {
	case <-p.arrived:
		return p.Place.Create(ctx, name, content)
	case <-time.After(time.Minute):
		return context.DeadlineExceeded
	}
}

// The blobs of a new target wait for nothing that is created there: neither for the proof that names are created
// exclusively, nor for the begin of the log. If those fail, the run ends at once.
func TestTheBlobsOfANewTargetDoNotWaitForItsLog(t *testing.T) {
	m := newMaster(t)
	m.backup(func(o *incremental.BackupOptions) {
		o.Data = fixturetest.Copy(t, "blobs.fs")
		o.Blobs.Directory = fixturetest.Copy(t, "blobs")
	})
	for _, refuses := range []error{nil, backend.ErrNotExclusive} {
		dir := t.TempDir()
		ctx := withPlace(t.Context(), func(p backend.Place) backend.Place {
			return &together{Place: p, arrived: make(chan struct{}), refuses: refuses}
		})
		_, err := Ship(ctx, m.to(dir))
		require.ErrorIs(t, err, refuses)
		if refuses == nil {
			m.same(dir)
		}
	}
}
