package audit

import (
	"context"
	"io"
	"io/fs"
	"sync/atomic"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/internal/streams"
)

// What a bucket sends for a name in a listing, and for an answer without its body. SFTP sends less.
const (
	nameBytes   = 256
	answerBytes = 512
)

// metered is a copy that counts what is downloaded from it.
type metered struct {
	backend.Source
	bytes *atomic.Int64
}

// metered returns the copy for the reads that show which files it needs.
func (ex *examiner) metered() backend.Source { return metered{ex.Place, &ex.overhead} }

// List implements backend.Source.
func (m metered) List(ctx context.Context, dir string) ([]fs.DirEntry, error) {
	entries, err := m.Source.List(ctx, dir)
	m.bytes.Add(answerBytes + nameBytes*int64(len(entries)))
	return entries, err
}

// ListAtLeast implements dirlimit.PartLister.
func (m metered) ListAtLeast(ctx context.Context, p dirlimit.Part) ([]fs.DirEntry, error) {
	entries, err := dirlimit.ListAtLeast(ctx, m.Source, p)
	m.bytes.Add(answerBytes + nameBytes*int64(len(entries)))
	return entries, err
}

// Open implements backend.Source.
func (m metered) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	m.bytes.Add(answerBytes)
	f, err := m.Source.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, m.bytes}, nil
}

// OpenBeginning implements streams.BeginningOpener. The requested bytes count even if they are not read.
func (m metered) OpenBeginning(ctx context.Context, name string, bytes int64) (io.ReadCloser, error) {
	m.bytes.Add(answerBytes + bytes)
	f, err := streams.OpenBeginning(ctx, m.Source, name, bytes)
	if err != nil {
		return nil, err
	}
	return meteredFile{f, m.bytes}, nil
}

type meteredFile struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (f meteredFile) Read(p []byte) (int, error) {
	n, err := f.ReadCloser.Read(p)
	f.bytes.Add(int64(n))
	return n, err
}
