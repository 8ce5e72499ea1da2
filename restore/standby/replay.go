package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/zodb/salvage"
	"zodbrepl/restore/node"
)

// segment is an increment of the log that is applied: raw bytes of a master's Data.fs, from one commit boundary to
// another, with the end hash that proves them.
type segment struct {
	inc          repository.Increment
	node.Applied               // its end
	Zeros        history.Zeros // that led to a full
	// Raw writes the raw bytes and fails, at the end, unless they were the right ones. It may be called twice.
	Raw func(ctx context.Context, w io.Writer) error
	// TIDs are those of a segment of a journal, whose inc has only a name.
	TIDs []filestorage.TID
}

// segmentOf returns a stored increment as a segment. It reads a small one at once.
func segmentOf(ctx context.Context, src backend.Source, inc repository.Increment) segment {
	applied := node.Applied{Boundary: inc.Boundary(), Stamp: inc.Stamp, Whole: inc.Kind == history.Full}
	return segment{inc: inc, Applied: applied, Raw: inc.Fetch(ctx, src, 0)}
}

// incrementOf returns the increment of an entry that is known to have data.
func incrementOf(r history.Record) repository.Increment {
	inc, _ := repository.IncrementOf(r) // it fails only without data
	return inc
}

// defaultSpool is WatchOptions.Spool when that is 0.
const defaultSpool = 32 << 20

// check reads and verifies the whole segment; Data.fs is unchanged. hash is seeded with the bytes before it. out
// receives the bytes; the caller reports its errors.
func (seg segment) check(ctx context.Context, check *filestorage.Checker, hash *repository.EndHasher,
	out io.Writer) error {
	err := seg.checkAlone(ctx, check, io.MultiWriter(hash, out))
	if err == nil && hash.EndHash() != seg.EndHash {
		return seg.misfit(errors.New("the end hash does not match: the increment does not continue this Data.fs"))
	}
	return err
}

// checkAlone is the part of check that needs no Data.fs.
func (seg segment) checkAlone(ctx context.Context, check *filestorage.Checker, out io.Writer) error {
	damage := salvage.Continue(check) // only the hashes show whether the master has the damage too
	if err := seg.Raw(ctx, io.MultiWriter(check, out)); err != nil {
		return seg.blame(ctx, err)
	}
	err := cmp.Or(check.Close(), seg.inc.Describes(check))
	if damage.Err != nil {
		return unusable(fault.New(fault.Corrupt, "increment %s was made of a damaged Data.fs", seg.inc.File).
			Because(damage.Err).Keeping("Data.fs is unchanged").
			Remedy("repair the master's Data.fs, and ship a full backup of it: zodbrepl backup --full\n" +
				"if the master is lost, a promotion would leave out its later transactions: see \"A damaged " +
				"header\" in the manual"))
	}
	if err == nil && check.Extent().End != seg.Position {
		err = fmt.Errorf("ends at %d, not at %d", check.Extent().End, seg.Position)
	}
	if err != nil {
		return seg.misfit(err)
	}
	return nil
}

func (seg segment) misfit(err error) error {
	return unusable(fault.New(fault.Corrupt, "increment %s", seg.inc.File).Because(err).Remedy("%s", bringAgain))
}

var bringAgain = fault.Stepf("%s\notherwise make a full backup on the master and ship it: zodbrepl backup --full",
	fault.FromCopy(""))

// blame returns err as the fault of a bad increment, or of a source that cannot be read.
func (seg segment) blame(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := fault.New(nil, "increment %s", seg.inc.File).Because(err).Keeping(unapplied)
	if fault.Next(err) == "" {
		e = e.Remedy("%s", bringAgain)
	}
	if fault.IsUnusable(err) {
		return &unusableError{e}
	}
	return &unusableError{node.Unreadable(err)}
}

// step is some deltas that follow one another and are applied together, as a fsync takes longer than a small one: they
// are verified one by one, then written as one. The zero step is empty.
type step struct {
	begun  time.Time
	last   segment
	deltas int                    // that are verified
	lists  []repository.Increment // those of them that list blobs
	hash   repository.EndHasher   // of Data.fs with them
	here   int64                  // bytes at the begin of the first that a journal has brought before
	spool  []byte                 // their other bytes; nil when they are more than follower.spool, and it is one
}

// A step takes no further delta after stepTime, or when it would have more than stepBytes: what is verified is not
// durable yet, and a watch that is asked to end finishes its step.
const (
	stepTime  = time.Second
	stepBytes = 8 << 20
)

// end returns where Data.fs ends with the step.
func (st *step) end(applied node.Applied) node.Applied {
	if st.deltas > 0 {
		return st.last.Applied
	}
	return applied
}

// join verifies a delta as a part of the step, which is applied before if it takes no more.
func (s *follower) join(ctx context.Context, st *step, seg segment) error {
	size := seg.Position - seg.inc.Start
	long := s.now().Sub(st.begun).Abs() >= stepTime
	ahead := seg.inc.Start < st.end(s.state.Applied).Position // a journal has brought a part of it
	if long || ahead || s.single || st.spool == nil || int64(len(st.spool))+size > int64(min(stepBytes, s.spool)) {
		if err := s.append(ctx, st); err != nil {
			return err
		}
	}
	at := st.end(s.state.Applied).Position
	if seg.inc.Start > at {
		return unusable(fault.New(fault.Gap, "increment %s starts at %d, Data.fs ends at %d", seg.inc.File,
			seg.inc.Start, at).
			Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
	}
	if st.deltas == 0 {
		if err := s.beforeReplay(ctx); err != nil {
			return err
		}
		if err := st.hash.Seed(s.file, seg.inc.Start); err != nil {
			return err
		}
		st.begun, st.spool = s.now(), s.spare[:0]
	}
	return s.verify(ctx, st, seg)
}

// verify reads a delta to the end of the step. After an error the step is without it.
func (s *follower) verify(ctx context.Context, st *step, seg segment) error {
	own := st.end(s.state.Applied)
	spool := slices.Grow(st.spool, 1) // never nil
	var out io.Writer = io.Discard
	if size := int(seg.Position - seg.inc.Start); size <= s.spool {
		spool = slices.Grow(spool, size)
		out = (*appender)(&spool)
	} else {
		spool = nil
	}
	if st.here = own.Position - seg.inc.Start; st.here > 0 && seg.Boundary.Boundary == own.Boundary.Boundary {
		spool = slices.Grow(st.spool, 1) // a journal has brought all of it
		if err := st.hash.Seed(s.file, own.Position); err != nil {
			return err
		}
	} else {
		here := &overlap{own: s.file, at: seg.inc.Start, left: st.here, rest: out}
		check := filestorage.NewChecker(seg.inc.File, seg.inc.Start)
		if err := seg.check(ctx, check, &st.hash, here); err != nil {
			return err
		}
		switch {
		case here.err != nil:
			return here.err
		case here.differs:
			return s.diverged(fmt.Sprintf("its transactions from a journal after position %d differ from those in %s",
				seg.inc.Start, seg.inc.File))
		case seg.Position < own.Position: // what else the journal has brought stays
			seg.Boundary.Boundary = own.Boundary.Boundary
		}
	}
	st.last, st.spool = seg, spool
	if st.deltas++; seg.inc.Entry.Data.Blobs != nil {
		st.lists = append(st.lists, seg.inc)
	}
	return nil
}

// appender is an io.Writer that keeps what is written to it.
type appender []byte

func (a *appender) Write(p []byte) (int, error) {
	*a = append(*a, p...)
	return len(p), nil
}

// append applies the step and empties it. What a crash leaves after each point:
//
//	verified   Data.fs and its state as before; perhaps blobs that no record names yet
//	intended   the state names the end of the step, and the last of its increments, as the next
//	writing    the same, and Data.fs may have any part of the bytes, after a power failure others in their
//	           place: the next run cuts them off
//	appended   all of the bytes are durable, and the state claims the old position: the next run cuts them
//	           off and applies them again
//	reached    the state claims the new position
func (s *follower) append(ctx context.Context, st *step) error {
	done := *st
	if *st = (step{}); done.deltas == 0 {
		return nil
	}
	if err := s.bringBlobs(ctx, false, done.lists...); err != nil {
		s.single = true
		return err
	}
	crashpoint.At(ctx, "verified")
	if err := s.unchanged(); err != nil { // reading may have taken long
		return err
	}
	if err := s.intend(done.last); err != nil {
		return err
	}
	crashpoint.At(ctx, "intended")
	err := s.write(ctx, done)
	if done.spool != nil {
		s.spare = done.spool
	}
	crashpoint.At(ctx, "appended")
	if err == nil {
		err = s.reached(ctx, done.last, done.deltas)
	}
	if err != nil {
		// Also when only the state could not be written: it does not claim these bytes.
		return errors.Join(err, s.cut())
	}
	if s.index == nil {
		return nil
	}
	// Now, so that neither a promotion nor the end of a watch has to wait for it, and also when ctx has ended.
	return s.needIndex(context.WithoutCancel(ctx))
}

// write appends the bytes of a verified step to Data.fs, durably.
func (s *follower) write(ctx context.Context, st step) (err error) {
	at := s.state.Applied.Position
	out := &streams.Sink{W: crashpoint.Writer(ctx, "writing", io.NewOffsetWriter(s.osf, at))}
	if st.spool == nil {
		err = st.last.Raw(ctx, &overlap{left: st.here, rest: out})
	} else {
		_, err = out.Write(st.spool)
	}
	switch {
	case out.Err != nil:
		return s.unwritable(out.Err)
	case err != nil: // it was good when it was read first
		return st.last.blame(ctx, err)
	}
	if err := s.osf.Sync(); err != nil {
		return s.unwritable(err)
	}
	holds, err := st.last.Holds(s.file)
	if err == nil && !holds {
		err = errors.New("the written bytes cannot be read back")
	}
	if err != nil {
		return s.unwritable(err)
	}
	return nil
}

// intend records in the state that Data.fs is about to end with the segment.
func (s *follower) intend(seg segment) error {
	next := seg.Applied
	next.Time = s.now().UTC()
	st := s.state
	st.Next, st.NextTIDs, st.Role = &next, seg.TIDs, node.Standby
	if len(seg.Zeros) > 0 { // a run that finishes the swap in place of this one has them from nowhere else
		st.Zeros, st.Lineage = seg.Zeros, seg.Zeros[0].Lineage
	}
	return s.setState(st)
}

// reached lets the state claim the end of the segment, which is durable in Data.fs, the last of some increments.
func (s *follower) reached(ctx context.Context, seg segment, increments int) error {
	st := s.state
	st.Applied, st.Next, st.NextTIDs = *st.Next, nil, nil
	st.Applied.Time = s.now().UTC()
	written := seg.Position
	if !seg.Whole {
		written -= s.state.Applied.Position
	}
	if st.Blobs != nil {
		st.Blobs = s.brought
	}
	if !s.wasCurrent && st.Condition.Name == node.ConditionCurrent { // of a former run: it was behind until now
		st.Condition.Since = st.Applied.Time
	}
	if err := s.setState(st); err != nil {
		return err
	}
	level := slog.LevelInfo
	if seg.TIDs != nil { // of a journal: as often as the master commits
		level, increments = slog.LevelDebug, 0
	}
	s.applied += increments
	s.o.Applied(st, increments, written)
	s.logger.Log(ctx, level, "applied", "data", s.data, "increment", seg.inc.File, "increments", increments,
		"position", seg.Position, "tid", seg.LastTID)
	crashpoint.At(ctx, "reached")
	return nil
}

// unwritable returns the failure to write Data.fs or its state.
func (s *follower) unwritable(err error) error {
	again := "start watch again unless it is running"
	if s.promoting {
		again = "run promote again"
	}
	return fault.Unwritable(s.data, err, again).
		Keeping("Data.fs is unchanged at position %d, or will be truncated to that position",
			s.state.Applied.Position)
}
