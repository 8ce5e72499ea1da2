package standby

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"path"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// drainJournal applies the commits after the last entry. It applies at least those that a recovery finds: a journal
// has no hash of its whole, so only a second read shows that the first was short. And a live backup continues the
// journal of the entry before, until the next one has begun. Damage is no error; it is left in s.undrained.
func (s *follower) drainJournal(ctx context.Context) error {
	if s.local.file == nil || s.local.ownTail {
		return nil
	}
	// This read comes first, as the old master may still append.
	want, err := journalAfter(ctx, s.source.log, s.src, s.state.current.Applied.Entry)
	if err == nil || isLasting(err) {
		_, err = s.applyJournalTo(ctx, math.MaxInt64)
	}
	if (err == nil || isLasting(err)) && !want.Empty() && want.End > s.state.current.Applied.Position {
		err = s.applyAgain(ctx, want)
	}
	if err != nil && isLasting(err) {
		s.logger.Warn("the promotion continues without the end of the journal", "data", s.data, "err", err)
		s.undrained = err
		err = nil
	}
	return err
}

func isLasting(err error) bool { return failureOf(err) == damaged || failureOf(err) == settled }

// applyAgain applies a result of journalAfter, from the beginning of its file.
func (s *follower) applyAgain(ctx context.Context, want repository.Increment) error {
	name, err := history.ParseName(path.Base(want.File))
	if err != nil {
		return err
	}
	r, err := s.source.read(ctx, name)
	if err != nil {
		return err
	}
	s.journals.tail = tail{}
	if _, err = s.applyFrom(ctx, &s.journals.tail, r.Ref(), want.End, always); err != nil {
		return err
	}
	if s.state.current.Applied.Position < want.End {
		return unusable(fault.New(fault.Gap, "%s has transactions up to %s that cannot be applied", want.File,
			node.TimeText(want.LastJournalTID())))
	}
	return nil
}

// drainOpen applies what a source has whose epoch cannot be closed, because its log is damaged or cannot be written.
// The entries need no judge: each names the hash of the one before.
func (s *follower) drainOpen(ctx context.Context) error {
	for {
		at := s.state.current.Applied.Entry
		_, err := s.source.read(ctx, at.Next())
		if err == nil {
			err = s.replay(ctx, at.Next(), at.Next())
		} else if errors.Is(err, fs.ErrNotExist) || isLasting(err) { // the report has the damage of the log
			err = nil
		}
		if err != nil {
			return err
		}
		if s.state.current.Applied.Entry == at {
			return s.drainJournal(ctx)
		}
	}
}
