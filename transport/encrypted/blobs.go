package encrypted

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
)

const (
	objectsAtOnce = 64
	filesAtOnce   = 256       // a file takes several round trips, and two fsyncs that the disk can merge with others
	blobBuffers   = 24 << 20  // bytes of all blobs that are under way
	smallBlob     = 64 << 10  // is sent without asking whether it is there
	abandoned     = time.Hour // after its last change, nobody is uploading a temporary file
)

// PutBlobs uploads each blob as any other file. A crash leaves whole blobs, and temporary files for sweep.
func (p *place) PutBlobs(ctx context.Context, blobs iter.Seq2[blob.Blob, error], from backend.Dir,
	progress func(int64)) error {
	if progress == nil {
		progress = func(int64) {}
	}
	// Later shipments go by the size of a blob. So one with the id of an earlier target would stay unreadable.
	prepare := sync.OnceValues(func() (string, error) {
		if _, err := p.relearn(ctx); err != nil {
			return "", err
		}
		p.sweep(ctx)
		return p.prepare(ctx)
	})
	memory := semaphore.NewWeighted(blobBuffers)
	put := func(ctx context.Context, b blob.Blob) error {
		target, err := prepare()
		if err != nil {
			return err
		}
		buffers := min(3*b.Size+chunkSize, blobBuffers/4) // plain, encrypted, and in the inner place
		if err := memory.Acquire(ctx, buffers); err != nil {
			return err
		}
		defer memory.Release(buffers)
		return p.putBlob(ctx, target, b, from, progress)
	}
	atOnce := filesAtOnce
	if p.storesObjects() {
		atOnce = objectsAtOnce
	}
	return cmp.Or(streams.ForEach(ctx, blobs, atOnce, put), ctx.Err())
}

// sweep removes the unfinished blobs of runs that died, once, as far as this account may.
func (p *place) sweep(ctx context.Context) {
	if p.storesObjects() || p.swept.Swap(true) {
		return
	}
	entries, _ := p.inner.List(ctx, blob.Store.Temp())
	for _, e := range entries {
		fi, err := e.Info()
		if err == nil && strings.HasSuffix(e.Name(), durable.TempSuffix) &&
			clock.FileAge(ctx, fi.ModTime(), time.Now()) > abandoned {
			_ = p.inner.Remove(ctx, blob.Store.Temp()+"/"+e.Name())
		}
	}
}

func (p *place) putBlob(ctx context.Context, target string, b blob.Blob, from backend.Dir,
	progress func(int64)) (err error) {
	name := blob.Store.Path(b.OID, b.TID)
	var damaged bool
	if b.Size > smallBlob {
		err := p.checkBlob(ctx, name, b)
		if damaged = errors.Is(err, fault.Corrupt); !damaged && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	f, err := from.OpenAt(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return backend.LostBlob(from, b.ID, err)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	var done int64
	u := &upload{p: p, to: p.key.bind(target, name, b.SHA256), size: b.Size,
		progress: func(n, _ int64) { progress(n - done); done = n }}
	if u.content, err = verified(ctx, b, from, f); err != nil {
		return err
	}
	if !damaged {
		if err := u.publish(ctx, name); !errors.Is(err, backend.ErrExists) {
			return err
		}
		if err := p.checkBlob(ctx, name, b); !errors.Is(err, fault.Corrupt) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return u.replace(ctx, name)
}

// verified returns the content of a blob, if its file f is the listed one.
func verified(ctx context.Context, b blob.Blob, from backend.Dir, f *os.File) (io.ReaderAt, error) {
	if b.Size > inMemory {
		content, err := streams.NewStableFile(f)
		if err != nil {
			return nil, err
		}
		return content, blob.Check(ctx, blob.In(content), b)
	}
	content := make([]byte, b.Size+1) // one more than it should have
	n, err := f.ReadAt(content, 0)
	if err != nil && err != io.EOF {
		return nil, err
	}
	if int64(n) != b.Size || sha256.Sum256(content[:n]) != b.SHA256 {
		return nil, cmp.Or(blob.Check(ctx, blob.In(from), b), // it reports what is wrong
			error(fault.New(fault.Corrupt, "%s: the %s changed while it was read", from, b.ID)))
	}
	return bytes.NewReader(content[:n]), nil
}

// checkBlob returns nil if the target has a blob with its size and an authentic header for its hash.
func (p *place) checkBlob(ctx context.Context, name string, b blob.Blob) error {
	facts, err := p.inner.Facts(ctx, name)
	if err != nil {
		return err
	}
	if facts.Size != storedSize(b.Size) {
		return p.corrupt(name, "has the wrong size")
	}
	f, err := p.open(ctx, name, headerSize)
	if err != nil {
		return err
	}
	if f.Close(); !f.is(b.SHA256) {
		return p.corrupt(name, "has other content")
	}
	return nil
}

// publish uploads a new blob.
func (u *upload) publish(ctx context.Context, name string) error {
	u.name, u.isUnique = blob.Store.Temp()+"/"+randomDigits(32), true
	if u.p.storesObjects() {
		u.name = transitName(name, digest{})
	}
	err := u.run(ctx)
	if err == nil {
		err = backend.Resending(func() error { return u.p.inner.Publish(ctx, u.name, name) },
			func() error { return u.run(ctx) })
	}
	if err != nil && !errors.Is(err, fault.Unreachable) {
		_ = u.p.inner.Remove(ctx, u.name) // or sweep does
	}
	return err
}

// replace uploads a file in place of a damaged one, which goes to quarantine where that is possible.
func (u *upload) replace(ctx context.Context, name string) error {
	inner := u.p.inner
	if !backend.AbilitiesOf(inner).Has(backend.CanRename) {
		u.name, u.isUnique = name, false
		if err := u.run(ctx); err != nil {
			return err
		}
		return backend.Resending(func() error { return inner.Replace(ctx, name) }, func() error { return u.run(ctx) })
	}
	for n := 1; ; n++ {
		aside := durable.QuarantineName(name, n)
		if _, err := inner.Facts(ctx, aside); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := inner.Rename(ctx, name, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return u.publish(ctx, name)
	}
}
