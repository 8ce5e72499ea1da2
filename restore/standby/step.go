package standby

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/node"
)

// defaultSpool is WatchOptions.Spool when that is 0.
const defaultSpool = 32 << 20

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

// takes reports whether a further delta can join the step, with which Data.fs ends at the position end.
func (st *step) takes(seg segment, end int64, spoolLimit int, now time.Time) bool {
	size := seg.Position - seg.inc.Start
	long := now.Sub(st.begun).Abs() >= stepTime
	ahead := seg.inc.Start < end // a journal has brought a part of the delta
	fits := st.spool != nil && int64(len(st.spool))+size <= int64(min(stepBytes, spoolLimit))
	return fits && !long && !ahead
}

// verify reads a delta to the end of the step. After an error the step is without it.
func (st *step) verify(ctx context.Context, seg segment, local *dataFile, spoolLimit int) error {
	own := st.end(local.state.current.Applied)
	spool := slices.Grow(st.spool, 1) // never nil
	var out io.Writer = io.Discard
	if size := int(seg.Position - seg.inc.Start); size <= spoolLimit {
		spool = slices.Grow(spool, size)
		out = (*appender)(&spool)
	} else {
		spool = nil
	}
	st.here = own.Position - seg.inc.Start
	if st.here > 0 && seg.Boundary.Boundary == own.Boundary.Boundary {
		spool = slices.Grow(st.spool, 1) // a journal has brought all of it
		if err := st.hash.Seed(local.file, own.Position); err != nil {
			return err
		}
	} else {
		here := &overlap{own: local.file, at: seg.inc.Start, left: st.here, rest: out}
		check := filestorage.NewChecker(seg.inc.File, seg.inc.Start)
		if err := seg.check(ctx, check, &st.hash, here); err != nil {
			return err
		}
		switch {
		case here.err != nil:
			return here.err
		case here.differs:
			how := fmt.Sprintf("its transactions from a journal after position %d differ from those in %s",
				seg.inc.Start, seg.inc.File)
			return local.state.diverged(how)
		case seg.Position < own.Position: // what else the journal has brought stays
			seg.Boundary.Boundary = own.Boundary.Boundary
		}
	}
	st.last = seg
	st.spool = spool
	st.deltas++
	if seg.inc.Entry.Data.Blobs != nil {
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

// overlap passes on what is written to it, but for the first bytes, which are here already. It compares those, unless
// own is nil.
type overlap struct {
	own     io.ReaderAt
	at      int64
	left    int64
	rest    io.Writer
	differs bool
	err     error // of reading own
}

func (o *overlap) Write(p []byte) (int, error) {
	n := min(int64(len(p)), o.left)
	if n > 0 && o.own != nil && o.err == nil && !o.differs {
		own := make([]byte, n)
		_, o.err = o.own.ReadAt(own, o.at)
		o.differs = o.err == nil && !bytes.Equal(own, p[:n])
	}
	o.at, o.left = o.at+n, o.left-n
	if int(n) == len(p) {
		return len(p), nil
	}
	m, err := o.rest.Write(p[n:])
	return int(n) + m, err
}
