package surplus

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/streams"
	"zodbrepl/restore/diff"
)

// Part is the part of a Data.fs that must be saved.
type Part int

// The parts.
const (
	Nothing Part = iota // the other file has each transaction that changes an object
	End                 // both files have the same bytes up to the common position
	Whole               // as after a pack of one of them
)

// CompareWith sets Common and MaybePacked from the file that is to replace Data.fs, and returns the part to save.
// It reads the transaction headers of both. No pack explains a missing transaction, and damage hides the later ones.
func (s *Surplus) CompareWith(ctx context.Context, other *filestorage.File) (Part, error) {
	next, stop := iter.Pull2(Transactions(ctx, other, filestorage.MagicSize))
	defer stop()
	there, err, more := next()

	common := history.Boundary{Position: filestorage.MagicSize}
	end, isPrefix, isMissing := common.Position, true, false
	for here, readErr := range Transactions(ctx, s.File, filestorage.MagicSize) {
		for more && err == nil && there.TID < here.TID {
			there, err, more = next()
		}
		if err := errors.Join(readErr, err); err != nil {
			return Nothing, err
		}

		end = here.End()
		if more && there.TID == here.TID {
			isPrefix = isPrefix && here.Pos == common.Position && there.End() == end && there.Status == here.Status
			common = history.Boundary{Position: end, LastTID: here.TID}
		} else if !here.IsEmpty() {
			isMissing = true
			s.MaybePacked = s.MaybePacked || more && there.Status == filestorage.StatusPacked
		}
	}
	if end < s.End {
		s.End, s.Damage = end, errors.New("a transaction header cannot be read")
	}
	if common.EndHash, err = repository.HashEnd(streams.ReadTwice(s.File, s.Data), common.Position); err != nil {
		return Nothing, err
	}
	s.Common = repository.Boundary{Boundary: common}

	switch {
	case !isMissing && s.Damage == nil:
		return Nothing, nil
	case !isPrefix || common.LastTID == 0:
		return Whole, nil
	}
	if holds, err := s.Common.Holds(other); !holds || err != nil {
		return Whole, err
	}
	return End, nil
}

// LinkName returns the name under which the whole Data.fs is saved as a hard link: the first that is free, or that an
// interrupted run has given it.
func (s Surplus) LinkName() (string, error) {
	own, err := os.Stat(s.Data)
	if err != nil {
		return "", err
	}
	for n := 1; ; n++ {
		path := diff.DivergedPath(s.Data, s.Common.LastTID, n)
		switch there, err := os.Lstat(path); {
		case errors.Is(err, fs.ErrNotExist):
			return path, nil
		case err != nil, os.SameFile(own, there):
			return path, err
		}
	}
}
