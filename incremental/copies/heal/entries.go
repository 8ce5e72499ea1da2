package heal

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Entries repairs the log from its end to its beginning: each entry has the hash of the one before it.
func (r *Run) Entries(ctx context.Context) error {
	listing, err := repository.ReadLog(r.Place).Listing(ctx)
	if err == nil && len(listing.Entries) > 0 {
		err = r.zeros(ctx, listing.Entries)
	}
	if err == nil {
		err = r.listedEntries(ctx, listing)
	}
	for _, hole := range listing.Holes() {
		if err == nil {
			err = r.beforeGap(ctx, hole)
		}
	}
	if err == nil && len(listing.Entries) > 0 {
		err = r.lostEnd(ctx, listing)
	}
	return cmp.Or(err, r.unread)
}

// zeros repairs the entries that begin the epochs. They stay when the entries with their hashes are pruned. So those
// of From count if both logs have one later entry in common, and a valid one gives way only to a recorded hash.
func (r *Run) zeros(ctx context.Context, names []history.Name) error {
	var zeros history.Zeros
	witnesses := []backend.Source{r.Place, r.From}
	if r.Unattended { // the hints of From may have been made from a changed entry
		witnesses = witnesses[:1]
	}
	isKnown := func(ref history.Ref) bool {
		return r.Ends[ref.Path()].Entry == ref.SHA256 || slices.ContainsFunc(witnesses, func(src backend.Source) bool {
			return slices.ContainsFunc(history.Sight{Epochs: hints.ReadOwn(ctx, src).Log.Epochs}.Line().Turns,
				func(t history.Turn) bool { return t.Zero == ref })
		})
	}
	for _, name := range slices.Backward(names[max(0, len(names)-lagging):]) {
		other, err := readEntry(ctx, r.From, name)
		if err != nil && !IsLost(err) {
			return err
		}
		if own, damage := readEntry(ctx, r.Place, name); err == nil && damage == nil && own.Ref() == other.Ref() {
			log := repository.ReadLog(r.From)
			_, _ = log.Read(ctx, name)             // from now on it refuses another lineage
			zeros, _ = log.Zeros(ctx, other.Ref()) // the damage of From is not this run's
			next, err := log.Read(ctx, names[len(names)-1].Zero())
			closing, damage := readEntry(ctx, r.Place, names[max(0, len(names)-2)])
			if err == nil && damage == nil && closing.Kind.Closes() && next.Promotion != nil &&
				next.Promotion.ID == closing.Promotion.ID {
				zeros = append(zeros, next.Entry) // the one for which this log has closed the epoch before
			}
			break
		}
	}
	for _, zero := range zeros {
		if !slices.ContainsFunc(names, func(n history.Name) bool { return n.Epoch == zero.Epoch }) ||
			r.EndsOfFrom.IsAltered(zero) {
			continue
		}
		var own history.Record
		damage := r.confirmed(func() (err error) { own, err = readEntry(ctx, r.view, zero.Name); return err })
		_, isVouched := slices.BinarySearchFunc(names, zero.Next(), history.Name.Compare)
		if !isVouched && (IsLost(damage) || damage == nil && own.Ref() != zero.Ref() && isKnown(zero.Ref())) {
			if _, err := r.vouchedEntry(ctx, zero.Ref()); err != nil {
				return err
			}
		}
	}
	return nil
}

// beforeGap restores the increments that are missing up to the mark of a gap that a shipment has left.
func (r *Run) beforeGap(ctx context.Context, hole history.Range) error {
	last, err := readEntry(ctx, r.view, history.Name{Epoch: hole.First.Epoch, Number: hole.First.Number - 1})
	for err == nil && hole.Has(last.Next()) {
		if _, err := r.Place.Facts(ctx, last.Name.Path()+".hole"); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		var next history.Record
		if next, err = readEntry(ctx, r.From, last.Next()); err != nil || *next.Previous != last.Ref() ||
			next.Lineage != last.Lineage || r.view.has(next.Name.Path()) || r.isRefuted(ctx, next) ||
			!r.hasData(ctx, next) {
			break
		}
		if last, err = r.vouchedEntry(ctx, next.Ref()); last.Entry == nil {
			break
		}
	}
	if IsLost(err) {
		return nil
	}
	return err
}

// isRefuted reports whether an entry of From has another hash than this host has recorded, or than its successors in
// both copies record.
func (r *Run) isRefuted(ctx context.Context, e history.Record) (is bool) {
	if e.Name == r.Recorded.Name {
		return e.Ref() != r.Recorded
	}
	is = r.EndsOfFrom.IsAltered(e.Entry)
	for _, src := range []backend.Source{r.view, r.From} {
		var next history.Record
		if r.confirmed(func() (err error) { next, err = readEntry(ctx, src, e.Next()); return err }) == nil {
			if is = *next.Previous != e.Ref(); !is {
				break
			}
		}
	}
	return is
}

// lagging is by how many entries From may lag for zeros.
const lagging = 100

// lostEnd restores the entries after the last one, if this host has recorded that it published them. It adds no
// others, since only history.Judge decides whose history continues there. Their files may be lost too: the entries
// then have the hashes for their repair. A target gets its end from a shipment, unless a damaged file is in the way.
func (r *Run) lostEnd(ctx context.Context, listing history.Listing) error {
	var lost []history.Record
	at, last := r.Recorded, listing.Entries[len(listing.Entries)-1]
	for at.Epoch == last.Epoch && at.Number > last.Number {
		e, err := readEntry(ctx, r.From, at.Name)
		if err != nil && !IsLost(err) {
			return err
		} else if err != nil || e.Ref() != at || !e.Kind.Increment() {
			if r.Local != "" {
				r.Left(fault.New(nil, "%s is missing, although this host has published it",
					fault.Path(r.Place, at.Path())).Remedy("%s\notherwise, for the other ways to continue: %s",
					fault.FurtherCopy, fault.Run("backup")))
			}
			return nil
		}
		if lost, at = append(lost, e), *e.Previous; e.Kind == history.Full {
			if _, err := r.Place.Facts(ctx, last.Path()+".hole"); err == nil { // the chains before it are gone
				break
			}
		}
	}
	if lost == nil {
		return nil
	}
	if r.Local == "" {
		if lost = lost[len(lost)-1:]; at.Name != last || !r.hasDamagedFile(ctx, lost[0]) {
			return nil
		}
	}
	e, err := readEntry(ctx, r.view, last)
	if err == nil && at.Name == last && e.Ref() != at { // the lost ones vouch for it, and may show a changed digit
		if other, unread := readEntry(ctx, r.From, last); unread == nil && other.Ref() == at && AreTwins(e, other) {
			if e, err = r.vouchedEntry(ctx, at); e.Entry == nil {
				return err
			}
		}
	}
	if err != nil || e.Lineage != lost[0].Lineage || at.Name == last && e.Ref() != at {
		return ctx.Err() // listedEntries has reported an error
	}
	for _, e := range slices.Backward(lost) {
		if err := r.AddEntry(ctx, e); err != nil {
			return err
		}
	}
	return nil
}

// AddEntry puts back a missing entry that the repository is known to have had. It replaces none.
func (r *Run) AddEntry(ctx context.Context, e history.Record) error {
	return r.change(ctx, e.Name.Path(), func() error { return r.Place.Create(ctx, e.Name.Path(), e.Bytes) })
}

func (r *Run) listedEntries(ctx context.Context, listing history.Listing) (err error) {
	var next history.Record // the entry after the one that is examined, if it could be read
	for names := listing.Entries; len(names) > 0; {
		name := names[len(names)-1]
		isVouched := next.Entry != nil && next.Number > 0
		if isVouched && next.Previous.Name != name {
			if next, err = r.missingEntry(ctx, listing, next); err != nil {
				return err
			}
			continue
		}
		names = names[:len(names)-1]
		switch {
		case listing.Removed(name), r.Examines != nil && !r.Examines(name):
			next = history.Record{}
		case isVouched && !r.isClosedBefore(ctx, next):
			next, err = r.vouchedEntry(ctx, *next.Previous)
		default:
			next, err = r.lastEntry(ctx, listing, name)
		}
		if err != nil {
			return err
		}
	}
	for next.Entry != nil && next.Number > 0 && err == nil {
		next, err = r.missingEntry(ctx, listing, next)
	}
	return err
}

func readEntry(ctx context.Context, src backend.Source, name history.Name) (history.Record, error) {
	return repository.ReadLog(src).Read(ctx, name)
}

// vouchedEntry repairs the entry with a known hash. It returns that entry, or the zero Record.
func (r *Run) vouchedEntry(ctx context.Context, ref history.Ref) (entry history.Record, err error) {
	if legacy.IsContinued(r.Place) { // a manifest may stand for it
		if entry, err = readEntry(ctx, r.Place, ref.Name); err == nil && entry.Ref() == ref {
			return entry, nil
		}
	}
	ok, err := r.File(ctx, ref.Path(), func(src backend.Source) error {
		b, err := backend.ReadSmall(ctx, src, ref.Path(), history.MaxEntry)
		if err == nil && history.HashOf(b) != ref.SHA256 {
			err = fault.New(fault.Corrupt, "%s does not have the hash that the next entry records",
				fault.Path(src, ref.Path()))
		}
		return err
	})
	if !ok {
		return entry, err
	}
	return readEntry(ctx, r.view, ref.Name)
}

// missingEntry restores the entry before next, unless the repository never had it: a target may begin at any full
// backup. It returns that entry, or the zero Record.
func (r *Run) missingEntry(ctx context.Context, listing history.Listing,
	next history.Record) (history.Record, error) {
	ref := *next.Previous
	if listing.Removed(ref.Name) {
		return history.Record{}, nil
	}
	if next.Kind != history.Delta {
		other, err := readEntry(ctx, r.From, ref.Name)
		if err != nil && !IsLost(err) {
			return history.Record{}, err
		}
		isInChain := slices.ContainsFunc(listing.Entries, func(n history.Name) bool { return n.Next() == ref.Name })
		if err != nil || other.Number > 0 && !r.hasData(ctx, other) &&
			(!isInChain || other.Kind.Increment() && !r.hasRemains(ctx, other)) {
			return history.Record{}, nil
		}
	}
	return r.vouchedEntry(ctx, ref)
}

// hasRemains reports whether the repository has a file that an entry names, in whatever state.
func (r *Run) hasRemains(ctx context.Context, entry history.Record) bool {
	inc, err := repository.IncrementOf(entry)
	if err != nil {
		return false
	}
	files, _ := r.Place.List(ctx, "") // the loss is reported all the same
	return slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		return f.Name() == inc.File || entry.Data.Blobs != nil && f.Name() == entry.Data.Blobs.File
	})
}

// hasDamagedFile reports whether the repository has a file that an entry names, but not with its hash.
func (r *Run) hasDamagedFile(ctx context.Context, entry history.Record) bool {
	inc, err := repository.IncrementOf(entry)
	if err != nil {
		return false
	}
	files := []File{DataOf(inc)}
	if list := entry.Data.Blobs; list != nil {
		files = append(files, File{Name: list.File, Size: -1, SHA256: list.SHA256})
	}
	return slices.ContainsFunc(files, func(f File) bool {
		damage := r.confirmed(func() error { return f.Check(ctx, r.Place) })
		return IsLost(damage) && !errors.Is(damage, fault.Gap)
	})
}

// hasData reports whether the repository has the increment that an entry names, with its hashes.
func (r *Run) hasData(ctx context.Context, entry history.Record) bool {
	inc, err := repository.IncrementOf(entry)
	if err != nil || inc.Empty() && entry.Data.Blobs == nil {
		return false
	}
	return r.confirmed(func() error {
		switch {
		case inc.Empty():
			return repository.CheckBlobs(ctx, r.Place, inc)
		case backend.AbilitiesOf(r.Place).Has(backend.IsSealed), entry.Data.Patch != nil: // its base may come later
			return DataOf(inc).Check(ctx, r.Place)
		}
		return inc.Verify(ctx, r.Place, io.Discard, r.Jobs)
	}) == nil
}

// lastEntry repairs an entry of which no later one has the hash. The other copy may have another history there, and
// the damaged entry may be a promotion. So its entry counts only if this host has recorded that hash, or if the data
// that it names is here. It returns the entry, or the zero Record.
func (r *Run) lastEntry(ctx context.Context, listing history.Listing, name history.Name) (history.Record, error) {
	var own history.Record
	damage := r.confirmed(func() (err error) { own, err = readEntry(ctx, r.view, name); return err })
	if errors.Is(damage, fs.ErrNotExist) { // pruned meanwhile
		return own, nil
	}
	if damage == nil && r.Ends.IsAltered(own.Entry) {
		return r.vouchedEntry(ctx, history.Ref{Name: name, SHA256: r.Ends[name.Path()].Entry})
	}
	other, err := readEntry(ctx, r.From, name)
	for _, err := range []error{damage, err} {
		if err != nil && !IsLost(err) {
			return history.Record{}, err
		}
	}
	if damage != nil {
		own = history.Record{}
	}
	if isIncrement := err == nil && other.Kind.Increment() && damage != nil && r.hasRemains(ctx, other); !isIncrement {
		if closing, err := r.closingEntry(ctx, listing, name, own); closing.Entry != nil || err != nil {
			return closing, err
		}
	}
	switch {
	case damage == nil && (err != nil || own.Ref() == other.Ref() || own.Ref() == r.Recorded),
		damage == nil && r.Unattended && (other.Ref() != r.Recorded || !AreTwins(own, other)):
		return own, nil
	case err == nil && other.Ref() == r.Recorded:
		return other, r.write(ctx, name.Path(), other.Bytes)
	case damage == nil && !r.fits(ctx, other):
		return own, nil
	case damage == nil && r.fits(ctx, own):
		if r.hasData(ctx, other) { // not another history: both name this data
			r.Left(fault.New(fault.Corrupt, "%s differs in the two copies, and nothing shows which is damaged",
				name.Path()).Remedy("repair on the master, which has recorded the hash of this entry"))
		}
		return own, nil
	case err == nil && !r.isRefuted(ctx, other) && r.hasData(ctx, other):
		return other, r.write(ctx, name.Path(), other.Bytes)
	}
	if damage != nil {
		r.Left(fault.New(nil, "").Because(damage).Remedy("nothing shows that %s has this entry, and not one of "+
			"another history: see \"The newest entry is damaged\" in the manual", r.From))
	}
	return own, nil
}

func (r *Run) fits(ctx context.Context, entry history.Record) bool {
	return r.confirmed(func() error { return Fits(ctx, r.Place, entry) }) == nil
}
