package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strings"

	"zodbrepl/incremental/finding/extent"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

// Log reads and extends the log of one repository. It keeps the entries of number 0 and, once each, the texts of
// all. It is not safe for
// several goroutines.
type Log struct {
	place   Place
	zeros   map[int]Record
	located map[Ref]Ref // by Locate
	lineage string
	texts   map[string]string // of the entries so far
	kept    int               // see maxKept
}

// Record is an entry as a place holds it.
type Record struct {
	*Entry
	SHA256 Hash
	Bytes  []byte
}

// Ref identifies the entry.
func (r Record) Ref() Ref { return Ref{r.Name, r.SHA256} }

// Open returns the log of a place. It does no I/O.
func Open(p Place) *Log {
	return &Log{place: p, zeros: make(map[int]Record), located: make(map[Ref]Ref), texts: make(map[string]string)}
}

// String returns the name of the repository.
func (l *Log) String() string { return l.place.String() }

// Read reads an entry. The error is fs.ErrNotExist when the log has none of that name, fault.Corrupt when what is
// there is no such entry, and fault.Diverged when it is of another lineage than those that were read before.
func (l *Log) Read(ctx context.Context, name Name) (Record, error) {
	if r, ok := l.zeros[name.Epoch]; ok && name.Number == 0 {
		return r, nil
	}
	return l.accept(l.fetch(ctx, name))
}

// readAhead is the number of entries that Entries reads at the same time. Each takes two round trips on another host.
const readAhead = 32

// entriesAtOnce returns readAhead, unless the place asks for more with the optional method EntriesAtOnce.
func entriesAtOnce(p Place) int {
	if wide, ok := p.(interface{ EntriesAtOnce() int }); ok {
		return max(readAhead, wide.EntriesAtOnce())
	}
	return readAhead
}

// Reading is the answer of Read for a name.
type Reading struct {
	Name   Name
	Record Record
	Err    error
}

// Entries returns what Read returns for each of the names, in their order. It reads several at the same time, ahead of
// its caller.
func (l *Log) Entries(ctx context.Context, names []Name) iter.Seq[Reading] {
	return func(yield func(Reading) bool) {
		fetch := func(ctx context.Context, name Name) Reading {
			r, err := l.fetch(ctx, name)
			return Reading{name, r, err}
		}
		for _, r := range streams.Ahead(ctx, slices.Values(names), entriesAtOnce(l.place), fetch) {
			r.Record, r.Err = l.accept(r.Record, r.Err)
			if !yield(r) {
				return
			}
		}
	}
}

// fetch reads an entry and changes nothing in l. One wrong read shows no damage: a reader would go on without the
// entry, and a later read that succeeds would take it for a new one.
func (l *Log) fetch(ctx context.Context, name Name) (Record, error) {
	r, err := l.fetchOnce(ctx, name)
	if errors.Is(err, fault.Corrupt) {
		if again, failed := l.fetchOnce(ctx, name); failed == nil {
			return again, nil
		}
	}
	return r, err
}

func (l *Log) fetchOnce(ctx context.Context, name Name) (Record, error) {
	b, err := l.place.Read(ctx, name)
	// Such an error names the file, or is about the whole repository.
	if errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Absent) || errors.Is(err, fault.Usage) {
		return Record{}, err
	}
	if err != nil {
		return Record{}, fmt.Errorf("%s: %w", fault.Path(l.place, name.Path()), err)
	}
	e, err := Decode(name, b)
	if err != nil {
		err = fault.New(nil, "%s", l.place).Because(err).Remedy("%s", fault.InRepository(err, l.String()))
		return Record{}, extent.MarkFile(err, name.Path())
	}
	return Record{e, HashOf(b), b}, nil
}

// accept compares an entry that was read with those that were read before.
func (l *Log) accept(r Record, err error) (Record, error) {
	if err != nil {
		return Record{}, err
	}
	if l.lineage == "" {
		l.lineage = r.Lineage
	}
	if r.Lineage != l.lineage {
		return Record{}, fault.New(fault.Diverged, "%s: the entry has lineage %s, but the log has lineage %s",
			fault.Path(l.place, r.Name.Path()), r.Lineage, l.lineage).
			Remedy("%s", l.lineageStep(r.Lineage))
	}
	if err := l.keep(r); err != nil {
		return Record{}, err
	}
	if r.Number == 0 {
		l.zeros[r.Epoch] = r
	}
	return r, nil
}

// lineageStep returns the next step for an entry with another lineage. Two random ones have neither half in common.
func (l *Log) lineageStep(other string) fault.Step {
	half := len(other) / 2
	if strings.HasPrefix(l.lineage, other[:half]) || strings.HasSuffix(l.lineage, other[half:]) {
		return fault.Stepf("one of the two is damaged; %s", fault.FromCopy(l.String()))
	}
	return fault.Text("two databases write into one repository: give one of them another directory")
}

// maxKept bounds, in bytes, the texts and the promotions of a log that are longer than usual. The usual ones do not
// count, because they grow with the history: a container may have another host name in each run.
const (
	maxKept   = 4 << 20
	usualText = 512
	usualZero = 8 << 10
	maxShared = 10_000 // usual texts that later entries can share
)

// keep lets the texts of an entry share their memory with those of the entries before: a history of thousands has the
// same few in each.
func (l *Log) keep(r Record) error {
	if l.kept > maxKept {
		return fault.New(fault.Corrupt, "%s: the entries before it have more than %d MiB of promotions and texts",
			fault.Path(l.place, r.Name.Path()), maxKept>>20).
			Remedy("use another copy of the repository: zodbrepl does not write such a log in normal operation")
	}
	if _, isKept := l.zeros[r.Epoch]; r.Number == 0 && !isKept && len(r.Bytes) > usualZero {
		l.kept += len(r.Bytes)
	}
	texts := []*string{&r.Lineage, &r.Host, &r.Entry.Path, &r.Node, &r.Version}
	if r.Data != nil {
		texts = append(texts, &r.Data.Codec, &r.Data.Reason)
	}
	for _, s := range texts {
		switch same, ok := l.texts[*s]; {
		case ok:
			*s = same
		case len(*s) > usualText:
			l.texts[*s] = *s
			l.kept += len(*s)
		case len(l.texts) < maxShared:
			l.texts[*s] = *s
		}
	}
	return nil
}

// find is Read for an entry that may be absent.
func (l *Log) find(ctx context.Context, name Name) (r Record, ok bool, err error) {
	r, err = l.Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, false, nil
	}
	return r, err == nil, err
}

// Append creates an entry. won is false when the log has another entry of that name, which is returned: another host
// was faster, or the entry is ours in another history. The caller reads, judges and publishes nothing. If the log
// holds the same bytes already, the entry is ours: an answer was lost.
//
// After an error the entry may exist or not. Another Append of the same entry, with the same bytes, finds out.
func (l *Log) Append(ctx context.Context, e *Entry) (there Record, won bool, err error) {
	b, err := e.Encode()
	if err != nil {
		return Record{}, false, err
	}
	err = l.place.Create(ctx, e.Name, b)
	switch {
	case err == nil:
		r := Record{e, HashOf(b), b}
		if e.Number == 0 { // it is not read again
			l.zeros[e.Epoch], l.lineage = r, e.Lineage
		}
		return r, true, nil
	case errors.Is(err, fs.ErrExist):
		there, err = l.Read(ctx, e.Name)
		return there, err == nil && bytes.Equal(there.Bytes, b), err
	}
	return Record{}, false, fault.New(nil, "%s: cannot determine whether the entry exists",
		fault.Path(l.place, e.Name.Path())).
		Because(err).Remedy("try again (a service retries by itself): the next attempt checks whether the " +
		"entry was created")
}

// newestChain returns the full that the newest increment of a head's timeline continues, zero when it is not in this
// log.
func (l *Log) newestChain(ctx context.Context, head Ref) (Name, error) {
	r, ok, err := l.NewestIncrement(ctx, head)
	if err != nil || !ok {
		return Name{}, err
	}
	if _, ok, err = l.FullOf(ctx, r); err != nil || !ok {
		return Name{}, err
	}
	return r.Data.Chain, nil
}

// FullOf returns the full of an increment's chain; ok is false when this log lacks it.
func (l *Log) FullOf(ctx context.Context, r Record) (full Record, ok bool, err error) {
	full, ok, err = l.find(ctx, r.Data.Chain)
	if err != nil || !ok || full.Kind != Full { // the number may have closed the epoch here
		return Record{}, false, err
	}
	return full, true, nil
}

// NewestIncrement returns the newest increment on the timeline of a head; ok is false when this log has none, or lacks
// an entry on the way to it.
func (l *Log) NewestIncrement(ctx context.Context, head Ref) (r Record, ok bool, err error) {
	for at := head; ; {
		if at, err = l.Locate(ctx, at); err != nil {
			return Record{}, false, err
		}
		r, ok, err = l.find(ctx, at.Name)
		switch {
		case err != nil || !ok || r.SHA256 != at.SHA256: // closed here, and continued elsewhere
			return Record{}, false, err
		case r.Data != nil:
			return r, true, nil
		case r.Previous == nil:
			return Record{}, false, nil
		}
		at = *r.Previous
	}
}

// Zeros are the entries of number 0 on a timeline, oldest first: the begin, and the promotions. A node keeps them in
// its state, to deliver them to a repository that lacks them. Their encoding is the one that a log holds.
type Zeros []*Entry

// Zeros reads those that led to an entry, as far back as the log has them.
func (l *Log) Zeros(ctx context.Context, at Ref) (Zeros, error) {
	var zeros Zeros
	for {
		r, ok, err := l.find(ctx, at.Zero())
		if err != nil {
			return nil, err
		}
		if !ok {
			break
		}
		zeros = append(zeros, r.Entry)
		if r.Previous == nil {
			break
		}
		at = *r.Previous
	}
	slices.Reverse(zeros)
	return zeros, nil
}

// Turns returns the promotions of a timeline as the judge compares them.
func (z Zeros) Turns() []Turn {
	turns := make([]Turn, 0, len(z))
	for _, e := range z {
		turns = append(turns, turnOf(e.Ref(), e))
	}
	return turns
}

// Find returns the entry that a Ref names, nil when it is not among them.
func (z Zeros) Find(r Ref) *Entry {
	for _, e := range z {
		if e.Ref() == r {
			return e
		}
	}
	return nil
}

// Validate checks each entry, and that they are in their order, of one lineage.
func (z Zeros) Validate() error {
	for i, e := range z {
		if err := e.Validate(); err != nil {
			return fmt.Errorf("entry %s: %w", e.Name, err)
		}
		if e.Number != 0 || i > 0 && (e.Epoch <= z[i-1].Epoch || e.Lineage != z[i-1].Lineage) {
			return fmt.Errorf("entry %s does not begin a later epoch of the same lineage", e.Name)
		}
	}
	return nil
}

// Listing lists the log.
func (l *Log) Listing(ctx context.Context) (Listing, error) {
	listing, err := l.place.List(ctx)
	if err != nil {
		err = fmt.Errorf("%s: %w", fault.Path(l.place, Dir), err)
	}
	listing.Pruned = joined(listing.Pruned)
	return listing, err
}
