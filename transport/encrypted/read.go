package encrypted

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"strings"

	"filippo.io/age"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// storedFile is an open file of the inner place, after its header.
type storedFile struct {
	io.ReadCloser
	binding
	header []byte
	failed error // of the inner place; age would report some as damage
}

func (f *storedFile) Read(b []byte) (int, error) {
	n, err := f.ReadCloser.Read(b)
	if err != nil && err != io.EOF {
		f.failed = err
	}
	return n, err
}

// wholeFile, in place of a number of bytes, requests all of them.
const wholeFile = -1

// readHeader opens a file, and requests so many stored bytes. Its binding is zero unless the header is authentic.
func (p *place) readHeader(ctx context.Context, name string, needed int64) (*storedFile, error) {
	var r io.ReadCloser
	var err error
	if needed == wholeFile {
		r, err = p.inner.Open(ctx, name)
	} else {
		r, err = streams.OpenBeginning(ctx, p.inner, name, needed)
	}
	if err != nil {
		return nil, err
	}
	f := &storedFile{ReadCloser: r, header: make([]byte, headerSize)}
	n, _ := io.ReadFull(f, f.header)
	if f.failed != nil {
		f.Close()
		return nil, f.failed
	}
	f.binding = p.key.authenticate(f.header[:n], name)
	return f, nil
}

// targetOf returns the target id of a file, or "" if it cannot be read or is not authentic.
func (p *place) targetOf(ctx context.Context, name string) string {
	f, err := p.readHeader(ctx, name, headerSize)
	if err != nil {
		return ""
	}
	f.Close()
	return f.target
}

// open opens a file that was written with this key, under this name, in this target. See readHeader for needed.
func (p *place) open(ctx context.Context, name string, needed int64) (*storedFile, error) {
	if isReserved(name) {
		return nil, p.explainAbsence(ctx, backend.NotExist(p, "open", name))
	}
	f, err := p.readHeader(ctx, p.key.mask(name), needed)
	if err != nil {
		return nil, p.explainAbsence(ctx, err)
	}
	if f.target == "" {
		f.Close()
		_, refused := p.relearn(ctx)
		return nil, cmp.Or(refused, damaged(p, name, "is damaged, or was not written under this name with this key"))
	}
	if err := p.admit(ctx, name, f.target); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (p *place) corrupt(name, why string) error {
	e := fault.New(fault.Corrupt, "%s %s", backend.PathOf(p, name), why).Keeping("the file is unchanged")
	if countsByName(name) {
		return e.Remedy("find out who wrote the file, then remove it")
	}
	return e.Remedy("%s", fault.FromCopy(p.name))
}

// damaged returns the error for a file that fails authentication in a target of this key. That of a chain's file
// or of a blob is marked as damage, as a wrong hash is: another copy may have the file intact.
func damaged(p *place, name, why string) error {
	err := p.corrupt(name, why)
	if !repository.IsKnownName(name) && !strings.HasPrefix(name, "blobs/") {
		return err
	}
	return backend.Damaged(p.String(), extent.MarkFile(err, name))
}

func (p *place) foreign(name string) error { return p.corrupt(name, "belongs to another target") }

func (p *place) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return p.OpenBeginning(ctx, name, wholeFile)
}

// OpenBeginning implements streams.BeginningOpener. It requests only the header of a file that the key cannot decrypt.
func (p *place) OpenBeginning(ctx context.Context, name string, plain int64) (io.ReadCloser, error) {
	needed := plain
	switch {
	case p.key.data == nil && !isMetadata(boundName(name)):
		needed = headerSize
	case plain != wholeFile: // a chunk is authenticated as a whole
		chunks := (plain + chunkSize - 1) / chunkSize
		needed = headerSize + nonceSize + chunks*(chunkSize+chunkOverhead)
	}

	f, err := p.open(ctx, name, needed)
	if err != nil {
		return nil, err
	}
	if f.identity() == nil {
		f.Close()
		sealed := &backend.SealedError{Is: f.binding.is}
		if isFull(name) {
			sealed.Verify = func(ctx context.Context) error { return p.verifyFull(ctx, name, f.binding) }
		}
		return nil, sealed.Of(backend.PathOf(p, name))
	}
	r := &plainFile{p: p, name: name, stored: f}
	if r.plain, err = age.Decrypt(io.MultiReader(bytes.NewReader(f.header), f), f.identity()); err != nil {
		f.Close()
		return nil, r.failure()
	}
	return r, nil
}

// plainFile returns only authenticated bytes, and io.EOF only at the authenticated end.
type plainFile struct {
	p      *place
	name   string
	stored *storedFile
	plain  io.Reader
}

func (r *plainFile) Read(b []byte) (int, error) {
	n, err := r.plain.Read(b)
	if err != nil && err != io.EOF {
		err = r.failure()
	}
	return n, err
}

func (r *plainFile) Close() error { return r.stored.Close() }

// failure replaces an error of age, which may quote the file.
func (r *plainFile) failure() error {
	return cmp.Or(r.stored.failed, damaged(r.p, r.name, "cannot be decrypted: it is damaged or truncated"))
}

func (p *place) Tail(ctx context.Context, name string, at int64) ([]byte, error) {
	r, err := p.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if size, err := io.CopyN(io.Discard, r, at); err == io.EOF {
		return nil, backend.Short(p, name, size, at)
	} else if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, backend.MaxTail))
}
