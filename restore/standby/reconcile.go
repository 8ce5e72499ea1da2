package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// reconcile compares Data.fs with its state, and finishes or cuts off the work of a run that died.
func (s *follower) reconcile(ctx context.Context) error {
	applied, err := s.comparison().sound(ctx)
	if s.noDrain && errors.Is(err, fault.Diverged) {
		return s.keepForeign(err)
	}
	if errors.Is(err, errUnproven) || err == nil && s.mayBeLastCopy(ctx) {
		if err = ctx.Err(); err == nil {
			err = s.keepTail(s.state.Applied.Position)
		}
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

// mayBeLastCopy reports whether an interrupted append has left a whole transaction, and no verified increment or
// journal of the source has the same bytes.
func (s *follower) mayBeLastCopy(ctx context.Context) bool {
	if s.state.Next == nil || s.state.Next.Whole {
		return false
	}
	from := s.state.Applied.Position
	size, err := s.file.Size()
	if err != nil {
		return true
	}
	if _, found, err := s.file.FindCommitted(from, size); err == nil && !found {
		return false
	}
	if s.promoting { // to keep a copy is faster than to wait
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(s.patience, answerLimit))
		defer cancel()
	}
	return s.comparison().compareBytes(ctx, from, size) != nil
}

// keepTail saves the bytes after a position, before they are cut off. After a crash they are saved once more.
func (s *follower) keepTail(from int64) error {
	kept, err := durable.KeepTail(s.osf, s.data, from)
	if err != nil {
		return s.unwritable(err)
	}
	s.logger.Warn("the end of Data.fs is saved before it is truncated: it may have transactions that are not in "+
		"the repository", "data", s.data, "saved", kept)
	return nil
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
	if s.state.Applied.Position == 0 || s.file == nil || s.comparison().diverges(size) != nil {
		return fault.New(fault.Diverged, "%s cannot be promoted as it is", s.data).Because(diverged).
			Keeping("Data.fs is unchanged").
			Remedy("if no other copy is left, start a new history with this Data.fs: move %s away, then back up "+
				"into an empty directory: %s", node.StatePath(s.data),
				fault.Run("backup", "-f", s.data, "-r", "EMPTY-DIR"))
	}
	s.logger.Warn("Data.fs has transactions that were committed here: the promotion keeps them", "data", s.data,
		"position", s.state.Applied.Position, "bytes", size-s.state.Applied.Position)
	st := s.state
	st.Next, st.NextTIDs, s.ownTail = nil, nil, true
	return s.setState(st)
}

// comparison returns the comparison of Data.fs with its state as they are now.
func (s *follower) comparison() comparison {
	return comparison{data: s.data, state: s.state, file: s.file, src: s.src, ownTail: s.ownTail, patience: s.patience}
}

func (s *follower) diverged(how string) error { return s.comparison().diverged(how) }

// unchanged refuses a Data.fs to which another process has written. It reads at most 64 KiB, before each replay.
func (s *follower) unchanged() error {
	onDisk, err := os.Stat(s.data)
	if s.osf == nil {
		if err == nil && onDisk.Size() > 0 {
			return s.diverged("it was missing or empty, and another process has created it since")
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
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
	return s.comparison().diverges(fi.Size())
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
