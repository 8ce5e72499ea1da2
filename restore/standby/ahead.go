package standby

import (
	"cmp"
	"context"
	"io"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
)

// isAheadOf reports whether Data.fs continues a full backup with commits that a journal delivered while that backup
// was being shipped. The source has them after the full backup, which rules out a rollback of the master.
func (s *follower) isAheadOf(ctx context.Context, full segment) (bool, error) {
	at := s.state.Applied
	if at.Position <= full.Position {
		return false, nil
	}
	if holds, err := full.Holds(s.file); !holds || err != nil {
		return false, err
	}
	has, err := repository.HasTransactionAfter(ctx, s.src, full.Entry.Name, at.LastTID)
	return has, unreadable(ctx, err)
}

// carryOver appends those commits to a staged full backup and its index, so that the standby never rolls back, and
// returns the segment with the new end. Nothing is taken from a damaged Data.fs: the next steps read the source.
func (s *follower) carryOver(ctx context.Context, full segment, into io.Writer,
	index *filestorage.Index) (segment, error) {
	if _, isDamaged := finding.Open(ctx, s.data, nil).Get(finding.AlteredData); isDamaged {
		return full, nil
	}
	at, out := s.state.Applied, &streams.Sink{W: into}
	check := indexing(s.data, full.Position, index)
	later := io.NewSectionReader(s.file, full.Position, at.Position-full.Position)
	_, err := io.Copy(io.MultiWriter(check, out), later)
	if out.Err != nil {
		return full, s.unwritable(out.Err)
	}
	full.Boundary.Boundary = at.Boundary.Boundary
	return full, cmp.Or(err, check.Close())
}

// indexing returns a checker of the bytes from a position on, which adds their records to an index.
func indexing(name string, from int64, index *filestorage.Index) *filestorage.Checker {
	check := filestorage.NewChecker(name, from)
	check.OnRecord = func(r filestorage.Record, _ []byte) error {
		index.Set(r.OID, r.Pos)
		return nil
	}
	return check
}
