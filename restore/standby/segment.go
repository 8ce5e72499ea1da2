package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/salvage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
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

// mustBeginBy returns an error if a delta begins after the position at which Data.fs ends.
func (seg segment) mustBeginBy(end int64) error {
	if seg.inc.Start <= end {
		return nil
	}
	return unusable(fault.New(fault.Gap, "increment %s starts at %d, Data.fs ends at %d", seg.inc.File, seg.inc.Start,
		end).
		Remedy("make a full backup on the master and ship it: zodbrepl backup --full"))
}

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
