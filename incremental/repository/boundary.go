package repository

import (
	"errors"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/streams"
)

// Boundary is a commit boundary of a Data.fs: its position, the last transaction before it, and the hash of the bytes
// that end there. Every record of progress in a Data.fs embeds it.
type Boundary struct {
	// Entry is the last entry of the timeline that led there; zero when none did, or when it is not known.
	Entry history.Ref `json:"entry,omitzero"`
	history.Boundary
}

// BoundaryOf returns the boundary at a position of the Data.fs in r, where the transaction last ends. It sets no
// Entry. It returns io.ErrUnexpectedEOF when r ends before position.
func BoundaryOf(r io.ReaderAt, position int64, last filestorage.TID) (b Boundary, err error) {
	b.Position, b.LastTID = position, last
	b.EndHash, err = HashEnd(streams.ReadTwice(r, "Data.fs"), position)
	return b, err
}

// Validate returns an error when a boundary that was read from a document is out of bounds. The Entry is optional.
func (b Boundary) Validate() error {
	if b.Entry != (history.Ref{}) {
		if err := b.Entry.Validate(); err != nil {
			return err
		}
	}
	return b.Boundary.Validate()
}

// Holds reports whether f has this boundary: f is long enough, the last transaction ends there, and the end hash is
// that of the bytes before it. When f is a part of a Data.fs that begins at the boundary, only the bytes are compared;
// a part that begins later does not have the boundary. It returns only read errors.
func (b Boundary) Holds(f *filestorage.File) (bool, error) {
	size, err := f.Size()
	if err != nil || size < b.Position || b.Position < f.First() {
		return false, err
	}
	if b.LastTID != 0 && b.Position > f.First() {
		t, ok, err := f.LastBefore(b.Position)
		if err != nil || !ok || t.TID != b.LastTID {
			return false, err
		}
	}
	got, err := HashEnd(f, b.Position)
	if err == io.ErrUnexpectedEOF || errors.Is(err, filestorage.ErrBeforePart) {
		return false, nil
	}
	return err == nil && got == b.EndHash, err
}
