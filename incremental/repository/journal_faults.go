package repository

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// journalSettles is the time after which a write that was read half has arrived.
const journalSettles = time.Second

// JournalProblems returns why nobody can use all that the journals behind head have, the last entry of the log:
// damage, a later format, or an entry that is missing or unreadable. While the master lives, its next increment has
// those transactions. A journal is read while it is written, so only what is still there after a second counts.
// With writer.key, only the first and the last segment are checked.
func JournalProblems(ctx context.Context, src backend.Source, head history.Ref) ([]Problem, error) {
	found, err := journalProblems(ctx, src, head)
	if err != nil || len(found) == 0 {
		return nil, err
	}
	if !slices.ContainsFunc(found, mayPass) {
		return found, nil
	}
	if err := clock.Sleep(ctx, journalSettles); err != nil {
		return nil, err
	}
	again, err := journalProblems(ctx, src, head)
	return slices.DeleteFunc(again, func(p Problem) bool {
		return !slices.ContainsFunc(found, func(f Problem) bool {
			return f.File == p.File && fault.IdentityOf(f.Err) == fault.IdentityOf(p.Err)
		})
	}), err
}

// mayPass reports whether a problem may be that of a write that is under way. An entry appears whole.
func mayPass(p Problem) bool {
	return !errors.Is(p, fault.LaterFormat) && !errors.Is(p, errUnreadableEntry)
}

var errUnreadableEntry = errors.New("it continues an entry that cannot be read")

func laterJournal(file string, err error) *fault.Error {
	return fault.New(nil, "%s cannot be read", file).Because(err).Remedy("%s", fault.UnlessLater(err, fault.Step{}))
}

func journalProblems(ctx context.Context, src backend.Source, head history.Ref) (found []Problem, err error) {
	all, err := Journals(ctx, src)
	var names []history.Name
	for _, name := range all {
		if name.Compare(head.Name) >= 0 { // else an increment has it
			names = append(names, name)
		} else if name.Next() == head.Name { // it may go on after that increment
			if err := refuseLaterJournal(ctx, src, name); err != nil {
				found = append(found, Problem{journal.Name(name), err})
			}
		}
	}
	slices.SortFunc(names, history.Name.Compare)
	var led history.Name // the journal to which the one before leads, while its increment is on the way
	for _, name := range names {
		file := journal.Name(name)
		j, err := readListed(ctx, src, name)
		if errors.Is(err, backend.ErrSealed) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if name.Compare(head.Name) > 0 {
			switch _, err := ReadLog(src).Read(ctx, name); {
			case errors.Is(err, fs.ErrNotExist) && name != led:
				found = append(found, Problem{file, fault.New(fault.Gap, "%s continues %s, which is missing", file,
					name.Path())})
			case errors.Is(err, fault.Corrupt) && len(j.frames) > 0:
				found = append(found, Problem{file, fault.New(fault.Gap, "%s", file).
					Because(fmt.Errorf("%w: %w", errUnreadableEntry, err))})
			}
		}
		if errors.Is(j.damage, fault.LaterFormat) {
			found = append(found, Problem{file, laterJournal(file, j.damage)})
		} else if j.damage != nil {
			found = append(found, Problem{file, fault.New(fault.Corrupt, "%s is damaged: its transactions after "+
				"position %d of Data.fs cannot be used", file, j.end).Because(j.damage)})
		}
		if n := len(j.frames); n > 0 {
			led = j.frames[n-1].Next.Name
		}
	}
	return found, err
}
