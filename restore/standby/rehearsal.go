package standby

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// rehearsal has the steps of a dry run in place of the three that write Data.fs. Its follower takes all other steps of
// a real one: it reads and verifies the same files, has Data.fs open for reading, and moves its state only in memory.
type rehearsal struct{ *follower }

// delta replaces join and append.
func (s rehearsal) delta(ctx context.Context, seg segment) error {
	at := s.state.current.Applied
	if err := seg.mustBeginBy(at.Position); err != nil {
		return err
	}

	if seg.Boundary.Boundary != at.Boundary.Boundary { // otherwise a journal has brought all of it
		here := &overlap{own: s.local.file, at: seg.inc.Start, rest: io.Discard}
		if holds, _ := at.Holds(s.local.file); holds { // else Data.fs does not have what was rehearsed before
			here.left = at.Position - seg.inc.Start
		}
		if err := seg.checkAlone(ctx, filestorage.NewChecker(seg.inc.File, seg.inc.Start), here); err != nil {
			return err
		}
		if here.differs {
			return s.state.diverged(fmt.Sprintf("its transactions from a journal after position %d differ from those "+
				"in %s", seg.inc.Start, seg.inc.File))
		}
	}

	if seg.Position < at.Position {
		seg.Boundary.Boundary = at.Boundary.Boundary
	}
	s.state.unwritten = append(s.state.unwritten, unwritten{start: seg.inc.Start, write: seg.Raw})
	s.state.current.Applied = seg.Applied
	s.applied++
	return nil
}

// full replaces rebuild.
func (s rehearsal) full(ctx context.Context, full repository.Increment) (err error) {
	at, seg := s.state.current.Applied, segmentOf(ctx, s.src, full)
	if seg.Zeros, err = zerosOf(ctx, s.source, s.state, full); err != nil {
		return err
	}

	hasEnd, check := false, filestorage.NewChecker(full.File, 0)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error {
		hasEnd = hasEnd || h.TID == at.LastTID
		return nil
	}
	if err := seg.checkAlone(ctx, check, io.Discard); err != nil {
		return err
	}

	isAhead, isRollback := false, s.state.meetsRollback(full)
	if !hasEnd && !isRollback && at.Position > seg.Position {
		if isAhead, err = repository.HasTransactionAfter(ctx, s.src, full.Entry.Entry, at.LastTID); err != nil {
			return unreadable(ctx, err)
		}
	}
	if !hasEnd && !isRollback && !isAhead {
		if err := s.keeps(ctx, seg); err != nil {
			return err
		}
	}

	if isAhead {
		seg.Boundary.Boundary = at.Boundary.Boundary
	} else {
		s.state.unwritten = []unwritten{{write: seg.Raw}}
	}
	s.state.current.Zeros = slices.Clone(seg.Zeros)
	s.state.current.Applied = seg.Applied
	s.applied++
	return nil
}

// keeps asks whether a pack explains a full backup that does not have the last transaction. Only this needs files: the
// full backup, and what Data.fs would have got, are written to temporary ones.
func (s rehearsal) keeps(ctx context.Context, seg segment) error {
	staged, err := s.temporary()
	if err != nil {
		return err
	}
	defer staged.Close()
	index, err := s.local.build(ctx, seg, staged)
	if err != nil {
		return err
	}
	full, err := filestorage.NewFile(filestorage.OSFile{File: staged}, seg.inc.File)
	if err != nil {
		return err
	}

	own := extended{stored: s.local.file, size: s.state.current.Applied.Position}
	if own.added, err = s.temporary(); err != nil {
		return err
	}
	defer own.added.Close()
	own.from = own.size
	for _, u := range s.state.unwritten {
		own.from = min(own.from, u.start)
		if err := u.write(ctx, io.NewOffsetWriter(own.added, u.start)); err != nil {
			return unreadable(ctx, err)
		}
	}

	local := *s.local
	if local.file, err = filestorage.NewFile(own, s.data); err != nil {
		return err
	}
	_, err = local.compareWithFull(ctx, s.src, seg, full, index)
	return err
}

// temporary returns a file without a name, on the disk where the real run needs the same space.
func (s rehearsal) temporary() (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(s.data), filepath.Base(s.data)+".zodbrepl-dry-*"+durable.TempSuffix)
	if err != nil {
		return nil, s.state.unwritable(err)
	}
	if err := durable.Remove(f.Name()); err != nil {
		f.Close()
		return nil, s.state.unwritable(err)
	}
	return f, nil
}

// unwritten is a range of Data.fs that can be read again from the source.
type unwritten struct {
	start int64
	write func(context.Context, io.Writer) error
}

// extended is a Data.fs whose bytes from a position on are in a sparse file.
type extended struct {
	stored     io.ReaderAt
	added      *os.File
	from, size int64
}

// Size implements filestorage.Reader.
func (e extended) Size() (int64, error) { return e.size, nil }

// ReadAt implements io.ReaderAt.
func (e extended) ReadAt(b []byte, pos int64) (n int, err error) {
	if pos < e.from {
		n, err = e.stored.ReadAt(b[:min(int64(len(b)), e.from-pos)], pos)
	}
	if err != nil || n == len(b) {
		return n, err
	}
	more, err := io.NewSectionReader(e.added, 0, e.size).ReadAt(b[n:], pos+int64(n))
	return n + more, err
}

// journal replaces applyJournalTo.
func (s rehearsal) journal(ctx context.Context, limit int64) error {
	inc, err := journalAfter(ctx, s.source.log, s.src, s.state.current.Applied.Entry)
	if err != nil {
		return err
	}
	return s.journalTo(inc, min(inc.End, limit))
}

// journalTo moves the state to a position in a result of journalAfter, unless it is there already.
func (s rehearsal) journalTo(inc repository.Increment, end int64) error {
	at := &s.state.current.Applied
	if inc.Empty() || end <= at.Position {
		return nil
	}
	last, _, err := inc.JournalFile(inc.File, nil).LastBefore(end)
	if err != nil {
		return &unusableError{err}
	}

	write := func(_ context.Context, w io.Writer) error {
		_, err := w.Write(inc.JournalBytes()[:end-inc.Start])
		return err
	}
	s.state.unwritten = append(s.state.unwritten, unwritten{start: inc.Start, write: write})
	at.Boundary.Boundary = history.Boundary{Position: end, LastTID: last.TID}
	at.Whole = false
	return nil
}
