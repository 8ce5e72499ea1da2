package repository

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/internal/fault"
)

// Past is what the log of a repository holds.
type Past struct {
	Head     history.Ref // last entry of the timeline; zero without a log
	Timeline history.Timeline
	Listing  history.Listing
	// Increments of the timeline, oldest first. They need not be contiguous: retention removes chains.
	Increments []Increment
	// Stale increments are no part of the timeline: a promotion did not have them.
	Stale    []Increment
	Problems []Problem

	lineage string
	// passed are the errors of the newest entries that cannot be read.
	passed map[history.Name]error
	named  map[string]bool // files that an entry names, also one that is being removed
	// strays are stale too, and have no entry: files that a master of the first release has added after a migration.
	strays []string
	// unjoined are the promotions on the timeline that follow an entry which this log does not have.
	unjoined []*history.Entry
	later    history.Name // the first entry of a later format that is not stale; zero: there is none
}

// Mentions reports whether an entry names a file, also a stale entry or one that is being removed.
func (p *Past) Mentions(file string) bool { return p.named[file] }

// StaleFiles returns the data files that are no part of the history. Two masters may have used one name in the same
// second: then the file is that of the timeline.
func (p *Past) StaleFiles() []string {
	live := make(map[string]bool, len(p.Increments))
	for _, inc := range p.Increments {
		live[inc.File] = !inc.Empty()
	}
	files := slices.Clone(p.strays)
	for _, inc := range p.Stale {
		if !inc.Empty() && !live[inc.File] {
			files = append(files, inc.File)
		}
	}
	return files
}

// maxProblems is the number of damaged entries that are reported one by one.
const maxProblems = 1000

// add adds a problem of an entry. The last one stands for all that follow it.
func (p *Past) add(problem Problem) {
	if len(p.Problems) == maxProblems {
		problem.Err = fault.New(fault.Corrupt, "more entries are damaged, up to and including this entry")
		p.Problems = p.Problems[:maxProblems-1]
	}
	p.Problems = append(p.Problems, problem)
}

// findTimeline finds the timeline of the newest entry. One that cannot be read is passed over: if it is not the first
// of its epoch, it hides no promotion, and what was backed up before it can still be recovered.
func (r *Repository) findTimeline(ctx context.Context, p *Past) error {
	entries := p.Listing.Entries
	if len(entries) == 0 {
		return nil
	}
	_, _ = r.log.Read(ctx, entries[0]) // it tells the lineage; its error is found again
	for i := len(entries) - 1; ; i-- {
		head, err := r.log.Read(ctx, entries[i])
		damaged := errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Diverged)
		switch {
		case damaged && entries[i].Number > 0 && i > 0:
			p.passed[entries[i]] = err
			continue
		case err != nil:
			return err
		}
		if p.Head, p.lineage = head.Ref(), head.Lineage; head.Kind.Closes() {
			p.Head = *head.Previous
		}
		p.Timeline, err = r.log.Timeline(ctx, p.Head)
		return err
	}
}

// addOverlooked completes a listing during which entries were created: a directory may show a later one without those
// before it. They are the newest, so the search ends at the first one that cannot be read.
func (r *Repository) addOverlooked(ctx context.Context, l *history.Listing) {
	for _, hole := range slices.Backward(l.Holes()) {
		at, _ := slices.BinarySearchFunc(l.Entries, hole.First, history.Name.Compare)
		for name := hole.First; hole.Has(name); name, at = name.Next(), at+1 {
			if _, err := r.log.Read(ctx, name); err != nil {
				return // the hole is reported
			}
			l.Entries = slices.Insert(l.Entries, at, name)
		}
	}
}

// begin lists the log and finds its timeline, once.
func (r *Repository) begin(ctx context.Context) (err error) {
	if r.begun != nil {
		return nil
	}
	p := &Past{passed: map[history.Name]error{}}
	if p.Listing, err = r.log.Listing(ctx); err != nil {
		return err
	}
	r.addOverlooked(ctx, &p.Listing)
	if err := r.findTimeline(ctx, p); err != nil {
		if _, namesAnEntry := extent.In(err); namesAnEntry {
			return backend.Damaged(r.src.String(), err)
		}
		return err
	}
	if err = r.checkPruned(ctx, p); err == nil {
		r.begun = p
	}
	return err
}

// lostFork returns the epoch at which the timeline breaks off because its promotion is missing, or 0, and adds that
// problem. Nothing then tells which of the earlier entries belong to the history.
func (r *Repository) lostFork(p *Past) int {
	if len(p.Timeline) == 0 {
		return 0
	}
	zero, entries := p.Timeline[0].Zero(), p.Listing.Entries
	i, isListed := slices.BinarySearchFunc(entries, zero, history.Name.Compare)
	if isListed || i == 0 || i == len(entries) || entries[i].Epoch != zero.Epoch {
		return 0
	}
	p.add(Problem{zero.Path(), fault.New(fault.Gap, "missing: the backups before that promotion cannot be used").
		Remedy("%s", fault.FromCopy(r.src.String()))})
	return zero.Epoch
}

// Past reads the log, once. Faults of entries are in its Problems; err is that of listing the log, of finding the
// timeline, or of ctx.
func (r *Repository) Past(ctx context.Context) (*Past, error) {
	if r.past != nil {
		return r.past, nil
	}
	if err := r.begin(ctx); err != nil {
		return nil, err
	}
	p, listing, entries := new(*r.begun), r.begun.Listing, r.entries
	if entries == nil {
		entries = listing.Entries
	}
	p.Increments, p.named = make([]Increment, 0, len(entries)), make(map[string]bool)
	forked := r.lostFork(p)
	var before history.Ref
	var usual [5]string            // texts that the entries share, instead of each having a copy
	ends := map[history.Ref]bool{} // the last entries of the timeline's epochs that were read
	for read := range r.log.Entries(ctx, entries) {
		// An entry that was passed over stays damaged: if this read succeeded, it would count as stale.
		name, e, err := read.Name, read.Record, cmp.Or(read.Err, p.passed[read.Name])
		removed := listing.Removed(name)
		switch {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case errors.Is(err, fs.ErrNotExist): // removed since the listing
			continue
		case err != nil && !removed:
			p.add(Problem{name.Path(), err})
		case err == nil && before.Name.Next() == name && e.Previous.SHA256 != before.SHA256:
			p.add(Problem{name.Path(), fault.New(fault.Corrupt, "the entry does not match the hash of the previous "+
				"entry, %s", before.Name).Remedy("%s", fault.FromCopy(r.src.String()))})
		}
		if err != nil {
			continue
		}
		if before = e.Ref(); e.Kind.Closes() {
			before = history.Ref{} // an entry behind it came across a hole
		}
		if slices.Contains(p.Timeline, e.Ref()) {
			ends[e.Ref()] = true
		}
		if e.Kind == history.Promoted && p.Timeline.Has(name) {
			if fork, _ := r.log.Before(ctx, e.Entry); !ends[fork] { // the timeline has found it
				p.unjoined = append(p.unjoined, e.Entry)
			}
		}
		if e.Data == nil {
			continue
		}
		if !e.Data.Empty() {
			p.named[e.Data.File] = true
		}
		if e.Data.Blobs != nil {
			p.named[e.Data.Blobs.File] = true
		}
		e.Bytes = nil // a long history has thousands of them
		for i, text := range [...]*string{&e.Lineage, &e.Host, &e.Entry.Path, &e.Node, &e.Version} {
			if *text != usual[i] {
				usual[i] = *text
			}
			*text = usual[i]
		}
		inc, err := IncrementOf(e)
		switch {
		case err != nil:
			return nil, err
		case removed: // the run that removes it has died
		case p.Timeline.Has(name):
			p.Increments = append(p.Increments, r.withForm(inc))
		case name.Epoch < forked: // it is not known to be stale
		default:
			p.Stale = append(p.Stale, inc)
		}
	}
	if err := legacy.Broken(r.src); err != nil {
		p.add(Problem{legacy.ManifestExt, err})
	}
	if err := r.dropForged(ctx, p); err != nil {
		return nil, err
	}
	if err := r.findStrays(ctx, p); err != nil {
		return nil, err
	}
	p.findLater(ctx, r.src)
	r.past = p
	return p, nil
}
