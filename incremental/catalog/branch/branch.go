// Package branch reads the transactions that a repository still has, although they are no part of its history: those
// that a promotion has left behind, and those in a journal that was set aside. A [Rollback] locates those
// that a rollback has undone.
//
// A [Branch] shows the repository as it was at the last entry before the history went another way. Later entries and
// their files are hidden, and files in quarantine have their names again. So every reader of a repository reads a
// branch, and verifies it with the hashes in its entries. Nothing is written.
//
//	00001-0 -- 00001-1 -- 00001-2 -- journal/00001-2.quarantine      a branch
//	                  \
//	                   00002-0 -- 00002-1                            the history
package branch

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// Branch is the end of a former history.
type Branch struct {
	Head history.Record
	Last filestorage.TID // in its increments and its journal
	// IsJournalAside: it ends with a journal that was set aside, and its epoch may have gone on.
	IsJournalAside bool

	journals map[string]string // the stored names of those that were set aside, by their former names
}

// All returns the branches of a repository, the latest first: the end of each epoch that a later one follows, and each
// journal that was set aside. A branch may have no transaction that the history is missing. All works with writer.key.
func All(ctx context.Context, src backend.Source) ([]Branch, error) { return list(ctx, src, false) }

// Ends is All with the end of the history, which is a branch if the repository is missing a promotion.
func Ends(ctx context.Context, src backend.Source) ([]Branch, error) { return list(ctx, src, true) }

func list(ctx context.Context, src backend.Source, withHistory bool) (all []Branch, _ error) {
	log := repository.ReadLog(src)
	listing, err := log.Listing(ctx)
	if err != nil {
		return nil, err
	}
	aside, err := journalsAside(ctx, src)
	if err != nil {
		return nil, err
	}

	// The journal of an entry may continue in that of the next one, so a branch has the last of each name.
	latest := map[string]string{}
	for _, j := range aside {
		latest[journal.Name(j.of)] = j.stored
	}
	ends := slices.Clone(aside)
	for i, name := range listing.Entries {
		if isLast := i+1 == len(listing.Entries); isLast && withHistory ||
			!isLast && listing.Entries[i+1].Epoch != name.Epoch {
			ends = append(ends, storedJournal{of: name})
		}
	}

	for _, end := range ends {
		b, err := open(ctx, src, log, end, latest)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // its entry was pruned
			return nil, err
		}
		if err == nil && b.Last != 0 {
			all = append(all, b)
		}
	}
	slices.SortStableFunc(all, func(a, b Branch) int { return b.Head.Compare(a.Head.Name) })
	return all, nil
}

// open returns the branch that ends with an entry and its journal. aside has the other journals that were set aside.
func open(ctx context.Context, src backend.Source, log *history.Log, end storedJournal,
	aside map[string]string) (b Branch, err error) {
	if b.Head, err = log.Read(ctx, end.of); err == nil && b.Head.Kind.Closes() {
		b.Head, err = log.Read(ctx, b.Head.Previous.Name)
	}
	if err != nil {
		return b, err
	}

	b.journals, b.IsJournalAside = maps.Clone(aside), end.stored != ""
	if b.IsJournalAside {
		b.journals[journal.Name(end.of)] = end.stored
	}

	newest, ok, err := log.NewestIncrement(ctx, b.Head.Ref())
	if err != nil || !ok {
		return b, err
	}
	b.Last = newest.Data.LastTID

	// A live backup continues the journal of the entry before, until the next one has begun.
	v := &view{Source: src, head: b.Head.Name, stored: b.journals}
	before := history.Name{Epoch: b.Head.Epoch, Number: max(0, b.Head.Number-1)}
	for _, of := range []history.Name{b.Head.Name, before} {
		last, err := repository.LastInJournal(ctx, v, of)
		if err != nil {
			return b, err
		}
		if b.Last = max(b.Last, last); last != 0 || newest.Kind == history.Full {
			break
		}
	}
	return b, nil
}

// storedJournal is the journal after an entry.
type storedJournal struct {
	of     history.Name
	stored string // the name that opens it; "": the usual one
	number int    // of its name in quarantine
}

// journalsAside lists the journals that were renamed or marked, those of one entry in the order in which they were.
func journalsAside(ctx context.Context, src backend.Source) (aside []storedJournal, _ error) {
	files, err := dirlimit.ListIfAny(ctx, src, journal.Dir)
	for _, f := range files {
		if j, ok := parseAside(f.Name()); ok {
			aside = append(aside, j)
		}
	}
	slices.SortStableFunc(aside, func(a, b storedJournal) int { return cmp.Compare(a.number, b.number) })
	return aside, err
}

// parseAside returns the journal that a file in the directory of journals is, or marks, if that was set aside.
func parseAside(file string) (j storedJournal, ok bool) {
	if stem, isMark := journal.CutAside(file); isMark {
		file = durable.QuarantineName(stem, 1) // see package segments
	}
	stem, number := durable.CutQuarantine(file)
	of, err := history.ParseName(stem)
	return storedJournal{of: of, stored: journal.Dir + "/" + file, number: number}, err == nil && number > 0
}

// LastInJournal returns the last transaction that can be read of the journal which a file in the directory of journals
// is or marks, also if it was set aside; 0 if there is none.
func LastInJournal(ctx context.Context, src backend.Source, file string) (filestorage.TID, error) {
	if j, ok := parseAside(file); ok {
		v := &view{Source: src, head: j.of, stored: map[string]string{journal.Name(j.of): j.stored}}
		return repository.LastInJournal(ctx, v, j.of)
	}
	of, err := history.ParseName(file)
	if err != nil {
		return 0, nil
	}
	return repository.LastInJournal(ctx, src, of)
}
