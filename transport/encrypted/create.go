package encrypted

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// Create compares plain texts, since each of its ciphertexts has a new random key.
func (p *place) Create(ctx context.Context, name string, content []byte) error {
	c := backend.Creation{Place: p, Name: name, Content: content}
	if err := c.Check(); err != nil {
		return err
	}
	if err := p.refuseReserved(name); err != nil {
		return err
	}
	target, err := p.prepare(ctx)
	if err != nil {
		return err
	}
	stored, err := encrypt(content, p.key.bind(target, name, sha256.Sum256(content)))
	if err != nil {
		return err
	}
	taken := p.createStored(ctx, c, stored)
	if !errors.Is(taken, backend.ErrExists) {
		return taken
	}
	same, err := p.holds(ctx, name, content)
	switch {
	case errors.Is(err, fault.Corrupt):
		return fault.New(backend.ErrExists, "").Because(err)
	case err != nil:
		return c.Unknown(err)
	case !same:
		return taken
	}
	if err := p.makeDurable(ctx, name, len(stored)); err != nil {
		return c.Unknown(err)
	}
	return nil
}

// createStored also creates a file that only its encryption makes too large for the inner Create.
func (p *place) createStored(ctx context.Context, c backend.Creation, stored []byte) error {
	if len(stored) <= backend.MaxCreate {
		return p.inner.Create(ctx, c.Name, stored)
	}
	temp := c.Name + "." + randomDigits(16) + ".new" // its temporary file is one of backend.IsCreateTemp
	if p.storesObjects() {
		temp = transitName(c.Name, sha256.Sum256(stored))
	}
	_, err := p.inner.Put(ctx, temp, bytes.NewReader(stored), int64(len(stored)), nil)
	if err == nil {
		if err = p.inner.Publish(ctx, temp, c.Name); err != nil && !errors.Is(err, backend.ErrExists) {
			err = c.Unknown(err)
		}
	}
	if err != nil {
		_ = p.inner.Remove(ctx, temp) // or a later run does
	}
	return err
}

// holds reports whether a file has that plain text.
func (p *place) holds(ctx context.Context, name string, content []byte) (bool, error) {
	r, err := p.Open(ctx, name)
	if sealed, ok := errors.AsType[*backend.SealedError](err); ok {
		return sealed.Is(sha256.Sum256(content)), nil
	}
	if err != nil {
		return false, err
	}
	defer r.Close()
	there, err := io.ReadAll(io.LimitReader(r, int64(len(content))+1))
	return bytes.Equal(there, content), err
}

// makeDurable repeats a creation with the stored bytes: its process may have died before it synced the directory.
func (p *place) makeDurable(ctx context.Context, name string, size int) error {
	if p.storesObjects() || size > backend.MaxCreate { // createStored has synced it, by removing its temporary file
		return nil
	}
	stored, err := backend.ReadSmall(ctx, p.inner, name, backend.MaxCreate)
	if err != nil {
		return err
	}
	return p.inner.Create(ctx, name, stored)
}
