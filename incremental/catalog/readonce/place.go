package readonce

import (
	"context"
	"io"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/streams"
)

// Wrap returns a place that reads through the store. Places with the same where, a URL with its options, share their
// files. A caller that replaces files of the repository, as a repair does, must not use it.
func (s *Store) Wrap(p backend.Place, where string) backend.Place {
	return &place{Place: p, store: s, where: where}
}

type place struct {
	backend.Place
	store *Store
	where string
}

// Store implements Keeper.
func (p *place) Store() *Store { return p.store }

// ListAtLeast implements dirlimit.PartLister.
func (p *place) ListAtLeast(ctx context.Context, part dirlimit.Part) ([]fs.DirEntry, error) {
	return dirlimit.ListAtLeast(ctx, p.Place, part)
}

// OpenBeginning implements streams.BeginningOpener. It always asks the storage: callers test whether a file exists.
func (p *place) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	return streams.OpenBeginning(ctx, p.Place, name, bytes)
}

// Open implements backend.Source.
func (p *place) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	download := func() (io.ReadCloser, error) { return p.Place.Open(ctx, name) }
	shelf := p.store.shelfFor(name)
	if shelf == nil || ctx.Err() != nil {
		return download()
	}

	k := keyOf(p.where, name)
	if pieces, isKept := shelf.find(k); isKept {
		return &keptFile{shelf: shelf, key: k, pieces: pieces, download: download}, nil
	}

	stored, err := download()
	if err != nil {
		return nil, err
	}
	return &newFile{ReadCloser: stored, shelf: shelf, key: k}, nil
}

// newFile copies a file to a shelf while it is downloaded.
type newFile struct {
	io.ReadCloser
	shelf *shelf // nil: the file is not kept
	key   key

	pieces  []piece
	pending []byte // after the pieces
	isAtEnd bool
}

func (f *newFile) Read(b []byte) (int, error) {
	n, err := f.ReadCloser.Read(b)
	for rest := b[:n]; len(rest) > 0 && f.shelf != nil; {
		if len(f.pending) == maxPiece {
			f.flush(false)
			continue
		}
		taken := min(len(rest), maxPiece-len(f.pending))
		f.pending = append(f.pending, rest[:taken]...)
		rest = rest[taken:]
	}
	f.isAtEnd = err == io.EOF
	return n, err
}

// flush stores the pending bytes as a piece, or gives up the file.
func (f *newFile) flush(isWholeFile bool) {
	p, isStored := f.shelf.write(f.pending, isWholeFile)
	f.pieces = append(f.pieces, p)
	f.pending = f.pending[:0]
	if !isStored {
		f.shelf = nil
	}
}

// MarkVerified implements streams.Verifiable.
func (f *newFile) MarkVerified() {
	if f.shelf == nil || !f.isAtEnd {
		return
	}
	f.flush(f.pieces == nil)
	if f.shelf != nil {
		f.shelf.add(f.key, f.pieces)
		f.shelf = nil
	}
}

// keptFile reads a file from a shelf. From a piece that the shelf has lost, it continues with a download.
type keptFile struct {
	shelf    *shelf
	key      key
	download func() (io.ReadCloser, error)

	pieces []piece // that were not read yet
	buffer []byte  // the current piece
	unread []byte  // its end
	done   int64   // bytes of the pieces so far

	downloaded io.ReadCloser
	err        error // of beginning the download
}

func (f *keptFile) Read(b []byte) (int, error) {
	for len(f.unread) == 0 && len(f.pieces) > 0 {
		f.nextPiece()
	}

	switch {
	case f.err != nil:
		return 0, f.err
	case f.downloaded != nil:
		return f.downloaded.Read(b)
	case len(f.unread) == 0:
		return 0, io.EOF
	}
	n := copy(b, f.unread)
	f.unread = f.unread[n:]
	return n, nil
}

func (f *keptFile) nextPiece() {
	content, isIntact := f.shelf.read(f.pieces[0], f.buffer)
	if isIntact {
		f.pieces = f.pieces[1:]
		f.buffer = content
		f.unread = content
		f.done += int64(len(content))
		return
	}

	f.pieces = nil
	f.shelf.forget(f.key)
	stored, err := f.download()
	if err == nil {
		f.downloaded = stored
		_, err = io.CopyN(io.Discard, stored, f.done)
	}
	f.err = err
}

func (f *keptFile) Close() error {
	if f.downloaded == nil {
		return nil
	}
	return f.downloaded.Close()
}
