package ui

import (
	"bytes"
	"cmp"
	"compress/flate"
	"io"
	"os"

	"zodbrepl/internal/sys/durable"
)

// spoolMemory is the number of compressed bytes that a spool holds before it uses a file.
const spoolMemory = 1 << 20

// Spool holds what a command prints about the increments of each chain, until its whole result is known. That is
// hundreds of MB for a year of backups. So the text is compressed, and goes to an unnamed temporary file. If that
// cannot be written, it stays in memory. The zero value is empty.
type Spool struct {
	pieces map[Piece]*io.SectionReader
	size   int64 // of all that were put
	file   *os.File
	zip    *flate.Writer
	err    error // the first one; WritePiece returns it
}

// Piece is a text about a chain.
type Piece struct {
	Chain int    // its index in the result
	Key   string // of a list in JSON; "": text for people
}

// Put sets the text of a piece.
func (s *Spool) Put(p Piece, print func(io.Writer) error) {
	if s.pieces == nil {
		s.pieces = map[Piece]*io.SectionReader{}
		s.zip, _ = flate.NewWriter(nil, flate.BestSpeed) // the level is valid
	}
	var packed bytes.Buffer
	s.zip.Reset(&packed)
	s.err = cmp.Or(s.err, print(s.zip), s.zip.Close())
	at, n := s.size, int64(packed.Len())
	s.pieces[p] = io.NewSectionReader(bytes.NewReader(packed.Bytes()), 0, n)
	if s.size += n; s.size > spoolMemory && s.file == nil {
		s.file, _ = durable.CreateUnnamed(os.TempDir())
	}
	if s.file != nil {
		if _, err := s.file.WriteAt(packed.Bytes(), at); err == nil {
			s.pieces[p] = io.NewSectionReader(s.file, at, n)
		}
	}
}

// WritePiece writes the text of a piece, once.
func (s *Spool) WritePiece(w io.Writer, p Piece) error {
	if s.err == nil && s.pieces[p] != nil {
		_, s.err = io.Copy(w, flate.NewReader(s.pieces[p]))
	}
	return s.err
}

func (s *Spool) Close() {
	if s.file != nil {
		s.file.Close()
	}
}
