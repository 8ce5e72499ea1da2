package repository

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// RefuseLater returns an error of fault.LaterFormat if the repository has an entry of a later format after the given
// one, or such a journal (see RefuseLaterJournals). It reads each of those entries. Any other fault is left to the
// caller's own reads, so nil does not mean that the files can be read.
func RefuseLater(ctx context.Context, src backend.Source, after history.Name) error {
	log := ReadLog(src)
	if endsAt(ctx, src, after) { // the usual case needs no listing
		return RefuseLaterJournals(ctx, src, after)
	}
	listing, err := log.Listing(ctx)
	if err != nil {
		return nil
	}
	names := slices.DeleteFunc(listing.Entries, func(n history.Name) bool { return n.Compare(after) <= 0 })
	for read := range log.Entries(ctx, names) {
		switch {
		case errors.Is(read.Err, fault.LaterFormat) && !isAltered(ctx, src, read.Name):
			return read.Err
		case errors.Is(read.Err, fault.Unreachable), ctx.Err() != nil: // every further read would wait as long
			return nil
		}
	}
	return RefuseLaterJournals(ctx, src, after)
}

// endsAt reports whether the log has an entry that neither another one nor a hole follows.
func endsAt(ctx context.Context, src backend.Source, name history.Name) bool {
	place := logPlace{Source: src}
	if _, err := place.Read(ctx, name); err != nil {
		return false
	}
	if _, err := place.Read(ctx, name.Next()); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	hole, err := place.Hole(ctx, name)
	return err == nil && !hole
}

// RefuseLaterJournals is RefuseLater for the journals that may have commits after an entry. It reads only their
// headers.
func RefuseLaterJournals(ctx context.Context, src backend.Source, after history.Name) error {
	all, _ := Journals(ctx, src)
	for _, of := range all {
		// A live backup continues the journal of the entry before until the next one has begun.
		if of.Next().Compare(after) >= 0 {
			if err := refuseLaterJournal(ctx, src, of); err != nil {
				return err
			}
		}
	}
	return nil
}

func refuseLaterJournal(ctx context.Context, src backend.Source, of history.Name) error {
	if err := checkJournalHeader(ctx, src, of); errors.Is(err, fault.LaterFormat) {
		return laterJournal(backend.PathOf(src, journal.Name(of)), err)
	}
	return nil
}

// checkJournalHeader returns why the header of a journal cannot be read.
func checkJournalHeader(ctx context.Context, src backend.Source, of history.Name) error {
	f, err := streams.OpenBeginning(ctx, src, journal.Name(of), journal.HeaderBytes)
	if err != nil {
		return err
	}
	defer f.Close()
	header, err := io.ReadAll(io.LimitReader(f, journal.HeaderBytes))
	if err == nil {
		_, _, err = new(journal.Decoder).Next(header)
	}
	return err
}

// FirstLater returns the first of the problems that is a file of a later format, or nil.
func FirstLater(problems []Problem) error {
	for _, p := range problems {
		if errors.Is(p, fault.LaterFormat) {
			return p
		}
	}
	return nil
}

// isAltered reports whether the next entry records another hash for an entry. One flipped bit makes a 3 of the 1 in
// "format", and that is damage.
func isAltered(ctx context.Context, src backend.Source, name history.Name) bool {
	next, err := ReadLog(src).Read(ctx, name.Next())
	if err != nil {
		return false
	}
	b, err := logPlace{Source: src}.Read(ctx, name)
	return err == nil && history.HashOf(b) != next.Previous.SHA256
}

// findLater finds the first entry of a later format that is not stale.
func (p *Past) findLater(ctx context.Context, src backend.Source) {
	for i, problem := range p.Problems {
		name, err := history.ParseName(path.Base(problem.File))
		switch {
		case err != nil || !errors.Is(problem, fault.LaterFormat):
		case isAltered(ctx, src, name):
			p.Problems[i].Err = fault.New(fault.Corrupt, "%s does not have the hash that the next entry records",
				fault.Path(src, problem.File)).Remedy("%s", fault.FromCopy(src.String()))
		case p.later == history.Name{} && (p.Timeline.Has(name) || name.Compare(p.Head.Name) > 0):
			p.later = name
		}
	}
}

// beforeLater returns the part of the chains that precedes the first entry of a later format. That entry may change
// the meaning of all that follows it, and of the line that a .dat has in its place.
func (p *Past) beforeLater(chains []Chain) []Chain {
	if p.later == (history.Name{}) {
		return chains
	}
	for i, c := range slices.Backward(chains) {
		for j, inc := range slices.Backward(c.Increments) {
			if inc.Entry != nil && inc.Entry.Name.Compare(p.later) < 0 {
				chains[i].Increments = c.Increments[:j+1]
				return chains[:i+1]
			}
		}
	}
	return nil
}
