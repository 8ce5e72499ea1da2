package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// reconcile compares Data.fs with its state, and finishes or cuts off the work of a run that died.
func (s *follower) reconcile(ctx context.Context) error {
	applied, err := s.sound(ctx)
	if s.noDrain && errors.Is(err, fault.Diverged) {
		return s.keepForeign(err)
	}
	if err != nil || s.state.Next == nil {
		return err
	}
	if b := s.state.Blobs; b != nil && applied != s.state.Applied { // it died before it could say what was brought
		s.state.Blobs = &node.Blobs{Directory: b.Directory, ID: b.ID}
	}
	s.state.Applied = applied
	if applied.Position == 0 {
		s.state.Next = nil
		return nil
	}
	s.logger.Warn("an earlier run was interrupted while applying an increment: truncating the incomplete part",
		"data", s.data, "position", applied.Position)
	return s.cut()
}

// keepForeign lets a promotion that applies nothing keep what a server has committed to the standby's Data.fs by
// mistake: from now on it counts as committed after the promotion. diverged is the reason why nobody else may go on.
func (s *follower) keepForeign(diverged error) error {
	size := int64(0)
	if s.file != nil {
		var err error
		if size, err = s.file.Size(); err != nil {
			return err
		}
	}
	if s.state.Applied.Position == 0 || s.file == nil || s.diverges(size) != nil {
		return fault.New(fault.Diverged, "%s cannot be promoted as it is", s.data).Because(diverged).
			Keeping("Data.fs is unchanged").
			Remedy("if no other copy is left, start a new history with this Data.fs: move %s away, then back up "+
				"into an empty directory: %s", node.StatePath(s.data), fault.Run("backup", "-f", s.data, "-r", "DIR"))
	}
	s.logger.Warn("Data.fs has transactions that were committed here: the promotion keeps them", "data", s.data,
		"position", s.state.Applied.Position, "bytes", size-s.state.Applied.Position)
	st := s.state
	st.Next, st.NextTIDs, s.ownTail = nil, nil, true
	return s.setState(st)
}

// Sound returns an error, of the kind Diverged, for a Data.fs that a watch would refuse: it is not what its state st
// says, and no run that died explains the difference. file is the open Data.fs at the path data; src, which may be
// nil, has the increment of such a run. Sound changes nothing, and needs no lock.
func Sound(ctx context.Context, data string, st node.State, file *filestorage.File, src backend.Place) error {
	_, err := (&follower{data: data, state: st, file: file, src: src}).sound(ctx)
	return err
}

// sound returns what is applied: what the state claims, or the full that it was about to swap in. It refuses a Data.fs
// that has neither, and cannot get it by being cut. It changes nothing.
func (s *follower) sound(ctx context.Context) (at node.Applied, err error) {
	at, next := s.state.Applied, s.state.Next
	if s.file == nil {
		if at.Position > 0 {
			err = s.diverged(fmt.Sprintf("it is missing or empty, and should have %d bytes", at.Position))
		}
		return at, err
	}
	size, err := s.file.Size()
	if err != nil {
		return at, err
	}
	full := next != nil && next.Whole
	// A full with the boundary of the old file may differ from it in the magic, so it is applied again.
	if full && size == next.Position && next.Boundary.Boundary != at.Boundary.Boundary {
		if holds, err := next.Holds(s.file); err != nil || holds {
			return *next, err
		}
	}
	if at.Position == 0 {
		return at, nil
	}
	if err := s.diverges(size); err != nil || size == at.Position || s.ownTail {
		return at, err
	}
	if next == nil || full {
		return at, s.diverged(fmt.Sprintf("it has %d bytes after position %d, which zodbrepl did not apply",
			size-at.Position, at.Position))
	}
	return at, s.foreignTail(ctx, size)
}

// foreignTail refuses when the bytes behind the position are not those of a run that died while it appended: a server
// has opened the file since and committed to it.
func (s *follower) foreignTail(ctx context.Context, size int64) error {
	at, next := s.state.Applied, s.state.Next
	ext, err := s.file.Committed(ctx, at.Position)
	if _, torn := errors.AsType[*filestorage.CorruptError](err); err != nil && !torn {
		return err
	}
	if size > next.Position {
		return s.diverged(fmt.Sprintf("it has %d bytes, but the increment that was being applied ends at %d", size,
			next.Position))
	}
	if ext.Last > next.LastTID {
		return s.committed(ext.Last)
	}
	// The server's clock may be behind the master's, so its tids may be smaller. Tids are compared, not bytes: after a
	// power failure a transaction may have its header and its end, and a hole between.
	ours := make(map[filestorage.TID]bool)
	for _, tid := range s.state.NextTIDs {
		ours[tid] = true
	}
	if len(ours) == 0 {
		ours = s.tidsBetween(ctx, at.Entry, next.Entry)
	}
	if ours == nil {
		return ctx.Err()
	}
	for t, err := range s.file.Transactions(at.Position) {
		if err != nil {
			break // torn
		}
		if !ours[t.TID] {
			return s.committed(t.TID)
		}
	}
	return nil
}

func (s *follower) committed(tid filestorage.TID) error {
	return s.diverged(fmt.Sprintf("it has transaction %s (%s) after position %d, which zodbrepl did not apply", tid,
		node.TimeText(tid), s.state.Applied.Position))
}

// tidsBetween returns the tids of the increments of the source behind the entry from up to the entry to, which is all
// that one step may have had; nil when they cannot be read.
func (s *follower) tidsBetween(ctx context.Context, from, to history.Ref) map[filestorage.TID]bool {
	if s.src == nil || to == (history.Ref{}) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.patience, 24*time.Hour))
	defer cancel()
	tids := make(map[filestorage.TID]bool)
	add := func(tid filestorage.TID) error {
		tids[tid] = true
		return nil
	}
	log := repository.ReadLog(s.src)
	for at := to; at != from; {
		r, err := log.Read(ctx, at.Name)
		if err != nil || r.Ref() != at || r.Previous == nil || at.Name.Compare(from.Name) <= 0 {
			return nil
		}
		if r.Data != nil && transactionsOf(ctx, s.src, r, add) != nil {
			return nil
		}
		at = *r.Previous
	}
	return tids
}

// transactionsOf calls each with the tid of every transaction of a stored increment, until that fails.
func transactionsOf(ctx context.Context, src backend.Source, r history.Record,
	each func(filestorage.TID) error) error {
	seg, err := segmentOf(ctx, src, r)
	if err != nil {
		return err
	}
	check := filestorage.NewChecker(seg.inc.File, seg.inc.Start)
	check.OnTransaction = func(_ int64, h filestorage.TxnHeader) error { return each(h.TID) }
	return seg.Raw(ctx, check)
}

func (s *follower) diverged(how string) error { return node.Diverged(s.data, s.state, how) }

// diverges refuses a Data.fs of size bytes that lacks the bytes that were applied, by their end hash.
func (s *follower) diverges(size int64) error {
	at := s.state.Applied
	if size < at.Position {
		return s.diverged(fmt.Sprintf("it has only %d bytes, not %d", size, at.Position))
	}
	holds, err := at.Holds(s.file)
	if err == nil && !holds {
		return s.diverged(fmt.Sprintf("its bytes before position %d are not those that were applied", at.Position))
	}
	return err
}

// unchanged refuses a Data.fs to which another process has written. It reads at most 64 KiB, before each replay.
func (s *follower) unchanged() error {
	onDisk, err := os.Stat(s.data)
	if s.osf == nil {
		if err == nil && onDisk.Size() > 0 {
			return s.diverged("it was missing or empty, and another process has created it since")
		}
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return s.diverged("it is gone")
	}
	if err != nil {
		return err
	}
	fi, err := s.osf.Stat()
	if err != nil {
		return err
	}
	if !os.SameFile(fi, onDisk) {
		return s.diverged("it was replaced by another file")
	}
	position := cmp.Or(s.state.Applied.Position, s.found)
	if fi.Size() > position && !s.ownTail {
		return s.diverged(fmt.Sprintf("it has %d bytes, not %d: another process wrote to it", fi.Size(), position))
	}
	if s.state.Applied.Position == 0 && fi.Size() == position {
		return nil
	}
	return s.diverges(fi.Size())
}

// cut ends Data.fs at the position that the state claims, durably, and drops the intent.
func (s *follower) cut() error {
	if err := s.osf.Truncate(s.state.Applied.Position); err != nil {
		return s.unwritable(err)
	}
	if err := s.osf.Sync(); err != nil {
		return s.unwritable(err)
	}
	st := s.state
	st.Next, st.NextTIDs = nil, nil
	return s.setState(st)
}

// setState makes st the state, durably. After an error the state is as before.
func (s *follower) setState(st node.State) error {
	if err := st.Write(s.data); err != nil {
		return s.unwritable(err)
	}
	s.state, s.renewed = st, false
	return nil
}
