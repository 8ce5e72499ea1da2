package encrypted

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// inMemory is the size up to which a file is encrypted as a whole before it is sent.
const inMemory = 1 << 20

// Put does not resume an earlier Put, which had another file key.
func (p *place) Put(ctx context.Context, name string, content io.ReaderAt, size int64,
	progress backend.Progress) (int64, error) {
	if name == fenceGuard { // a promotion writes it to stop the first release, which the guard does already
		return 0, p.mayChange(ctx)
	}
	if err := p.refuseReserved(name); err != nil {
		return 0, err
	}
	target, err := p.prepare(ctx)
	if err != nil {
		return 0, err
	}
	u := &upload{p: p, name: p.key.mask(name), content: content, size: size, progress: progress}
	_, sum := backend.FinalName(name)
	if sum == (digest{}) && !isMetadata(boundName(name)) {
		h := sha256.New()
		if _, err := io.Copy(h, u.plain(ctx)); err != nil {
			return 0, fmt.Errorf("reading %s to ship it: %w", name, err)
		}
		h.Sum(sum[:0])
	}
	u.to = p.key.bind(target, name, sum)
	if err := p.discard(ctx, u.name); err != nil {
		return 0, err
	}
	if err = u.run(ctx); err == nil && isFull(u.to.name) {
		file, sum := u.checksum.end(u.to.name)
		err = p.Create(ctx, file, sum)
	}
	return u.sent, err
}

// discard removes the temporary file of an earlier upload. Another ciphertext must not be written over it: it may be a
// hard link to the published file, and late writes of a broken connection may still reach it.
func (p *place) discard(ctx context.Context, name string) error {
	if p.storesObjects() {
		return nil
	}
	if there, err := p.exists(ctx, name+durable.TempSuffix); !there {
		return err
	}
	return p.inner.Remove(ctx, name+durable.TempSuffix)
}

// upload encrypts one file and puts it in the inner place. All its numbers are plain bytes.
type upload struct {
	p        *place
	name     string
	to       binding
	content  io.ReaderAt
	size     int64
	progress backend.Progress

	sent, reported int64
	checksum       *checksum // of the last encryption of a full backup
}

func (u *upload) plain(ctx context.Context) io.Reader {
	return &streams.Meter{Ctx: ctx, R: io.NewSectionReader(u.content, 0, u.size)}
}

// encryption returns the function that writes a new ciphertext.
func (u *upload) encryption(ctx context.Context) func(io.Writer) error {
	sum := io.Discard
	if isFull(u.to.name) {
		u.checksum = &checksum{key: u.p.key}
		sum = u.checksum
	}
	return func(w io.Writer) error { return encryptTo(io.MultiWriter(sum, w), u.plain(ctx), u.size, u.to) }
}

func (u *upload) run(ctx context.Context) error {
	if u.size <= inMemory {
		stored := bytes.NewBuffer(make([]byte, 0, storedSize(u.size)))
		if err := u.encryption(ctx)(stored); err != nil {
			return fmt.Errorf("reading %s to ship it: %w", u.name, err)
		}
		return u.send(ctx, bytes.NewReader(stored.Bytes()))
	}
	s := newStream(u.encryption(ctx))
	err := u.send(ctx, s)
	if rewound := s.close(); err == nil || !rewound {
		return err
	}
	// To encrypt again under the same file key would reuse nonces if the content has changed. So the upload begins
	// once more, from a ciphertext that the inner place can resume as often as it must.
	spool, dir, err := u.createSpool()
	if err == nil {
		defer spool.Close()
		err = u.encryption(ctx)(spool)
	}
	if err != nil {
		return fault.New(nil, "cannot make an encrypted copy of %s in %s to resume its upload", u.name, dir).
			Because(err).Keeping("the published increments are unchanged").
			Remedy("check the free space in %s, and the connection to the target", dir)
	}
	if err := u.p.discard(ctx, u.name); err != nil {
		return err
	}
	return u.send(ctx, spool)
}

// createSpool prefers the disk of the content, since the temporary directory may be in memory.
func (u *upload) createSpool() (spool *os.File, dir string, err error) {
	if f, ok := u.content.(interface{ Name() string }); ok {
		dir = filepath.Dir(f.Name())
		if spool, err = durable.CreateUnnamed(dir); err == nil {
			return spool, dir, nil
		}
	}
	spool, err = durable.CreateUnnamed(os.TempDir())
	return spool, os.TempDir(), err
}

func (u *upload) send(ctx context.Context, stored io.ReaderAt) error {
	sent, err := u.p.inner.Put(ctx, u.name, stored, storedSize(u.size), func(done, _ int64) {
		if done = plainIn(done); u.progress != nil && done > u.reported {
			u.reported = done
			u.progress(done, u.size)
		}
	})
	u.sent += plainIn(sent)
	return err
}
