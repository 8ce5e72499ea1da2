package repository

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/clock"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/problem"
)

// journalSettles is the time after which a write that was read half has arrived.
const journalSettles = time.Second

// JournalProblems returns why nobody can use all that the journals behind head have, the last entry of the log:
// damage, or a missing entry. While the master lives, its next increment has those transactions. A journal is read
// while it is written, so only what is still there after a second counts.
func JournalProblems(ctx context.Context, src backend.Source, head history.Ref) ([]Problem, error) {
	found, err := journalProblems(ctx, src, head)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	if err := clock.Sleep(ctx, journalSettles); err != nil {
		return nil, err
	}
	again, err := journalProblems(ctx, src, head)
	return slices.DeleteFunc(again, func(p Problem) bool {
		return !slices.ContainsFunc(found, func(f Problem) bool {
			return f.File == p.File && problem.Of(f.Err) == problem.Of(p.Err)
		})
	}), err
}

func journalProblems(ctx context.Context, src backend.Source, head history.Ref) (found []Problem, err error) {
	files, err := src.List(ctx, journal.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []history.Name
	for _, f := range files {
		name, err := history.ParseName(f.Name())
		if err == nil && name.Compare(head.Name) >= 0 { // else an increment has it
			names = append(names, name)
		}
	}
	slices.SortFunc(names, history.Name.Compare)
	var led history.Name // the journal to which the one before leads, while its increment is on the way
	for _, name := range names {
		file := journal.Name(name)
		j, err := readFrames(ctx, src, name)
		if err != nil {
			return nil, err
		}
		if name.Compare(head.Name) > 0 && name != led {
			if _, err := ReadLog(src).Read(ctx, name); errors.Is(err, fs.ErrNotExist) {
				found = append(found, Problem{file, fault.New(fault.Gap, "%s continues %s, which is missing", file,
					name.Path())})
			}
		}
		if j.damage != nil {
			found = append(found, Problem{file, fault.New(fault.Corrupt, "%s is damaged: its transactions after "+
				"position %d of Data.fs cannot be used", file, j.end).Because(j.damage)})
		}
		if n := len(j.frames); n > 0 {
			led = j.frames[n-1].Next.Name
		}
	}
	return found, err
}
