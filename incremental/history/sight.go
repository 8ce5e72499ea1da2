package history

import (
	"context"
	"slices"

	"zodbrepl/internal/fault"
)

// Hint is what a host remembers of a log that it has read. It may be lost, or be of another log, at any time: the
// hash of the head tells.
type Hint struct {
	Head   Ref     `json:"head"`
	Epochs []Epoch `json:"epochs"`
}

// Sight reads what the judge needs to know of a log, for a node (or a log) with that line. An error is a part of it,
// and so is never overlooked: see Sight.Err.
//
// If the log still has the head of the hint, with its hash, only what was appended since is read: with nothing new
// that is three reads, and no listing. Otherwise the log is listed, and also where the walk comes to a hole.
func (l *Log) Sight(ctx context.Context, of Line, hint Hint) Sight {
	s, err := l.sight(ctx, of, hint)
	if err != nil {
		return Sight{Place: l.String(), Err: err}
	}
	return s
}

func (l *Log) sight(ctx context.Context, of Line, hint Hint) (s Sight, err error) {
	s = Sight{Place: l.String(), Known: true}
	if s.Epochs, err = l.resume(ctx, hint); err != nil {
		return s, err
	}
	if s.Epochs == nil {
		if s.Epochs, err = l.survey(ctx); err != nil {
			return s, err
		}
	}
	if s.Lineage = l.lineage; len(s.Epochs) == 0 {
		return s, nil
	}
	head := s.newest().Head
	at, err := l.Locate(ctx, of.Anchor(head.Epoch))
	if err != nil {
		return s, err
	}
	if at.Epoch == head.Epoch && at.Number > head.Number {
		s.Here = Absent // the walk has looked behind the head
		return s, nil
	}
	if at != (Ref{}) {
		if s.Here, s.Next, err = l.standing(ctx, at, s.Epochs); err != nil {
			return s, err
		}
	}
	if s.Here == Same && (s.Next != "" && !s.Next.Closes() || at == head) {
		return s, nil
	}
	s.Chain, err = l.newestChain(ctx, head)
	return s, err
}

// Origin reads what ship needs to know of the head of its target, in the log of that line from which it ships.
func (l *Log) Origin(ctx context.Context, own Line, head Ref) (o Origin, err error) {
	if o.Head, o.Next, err = l.standing(ctx, head, nil); err != nil {
		return o, err
	}
	if o.Head == Absent && o.Next != "" { // retention has removed it, and the entry behind it names its hash
		next, err := l.Read(ctx, head.Next())
		if err != nil {
			return o, err
		}
		if o.Head = Other; next.Previous.SHA256 == head.SHA256 {
			o.Head = Same
		}
	}
	o.Chain, err = l.newestChain(ctx, own.At)
	return o, err
}

// After returns the hint for a log whose head is r now, which follows the head of the hint.
func (h Hint) After(ctx context.Context, r Record) Hint {
	if len(h.Epochs) == 0 {
		return h
	}
	h.Epochs = slices.Clone(h.Epochs)
	h.Epochs[len(h.Epochs)-1].moveTo(ctx, r)
	h.Head = r.Ref()
	return h
}

// Hint returns what to remember of a log.
func (s Sight) Hint() Hint {
	if len(s.Epochs) == 0 {
		return Hint{}
	}
	return Hint{s.Epochs[len(s.Epochs)-1].Head, slices.Clone(s.Epochs)}
}

// resume returns the epochs of a log that holds the hint's head, nil when it does not. A log that had no increment is
// listed instead: the first may have come across a hole. So is one that ends with a migrated entry.
func (l *Log) resume(ctx context.Context, hint Hint) ([]Epoch, error) {
	n := len(hint.Epochs)
	if n == 0 || hint.Epochs[n-1].Head != hint.Head || bare(hint.Epochs) {
		return nil, nil
	}
	head, ok, err := l.find(ctx, hint.Head.Name)
	if err != nil || !ok || head.SHA256 != hint.Head.SHA256 || head.IsMigrated() {
		return nil, err
	}
	epochs, err := l.walk(ctx, slices.Clone(hint.Epochs), head)
	if err != nil || epochs[len(epochs)-1].closed() {
		return nil, err // the log may lack the next epoch, and have a later one
	}
	hole, err := l.place.Hole(ctx, epochs[len(epochs)-1].Head.Name)
	if err != nil || hole {
		return nil, err
	}
	return epochs, nil
}

// survey lists the log. The listing may be older than the newest entries, so it continues by probes.
func (l *Log) survey(ctx context.Context) (epochs []Epoch, err error) {
	listing, err := l.Listing(ctx)
	if err != nil {
		return nil, err
	}
	for i, name := range listing.Entries {
		if last := i+1 == len(listing.Entries) || listing.Entries[i+1].Epoch != name.Epoch; !last {
			continue
		}
		head, err := l.Read(ctx, name)
		if err != nil {
			return nil, err
		}
		e, err := l.epoch(ctx, head)
		if err != nil {
			return nil, err
		}
		e.Hole = i < int(name.Number) || listing.Entries[i-int(name.Number)] != name.Zero()
		epochs = append(epochs, e)
		if i+1 < len(listing.Entries) {
			continue
		}
		if i > 0 && listing.Entries[i-1].Next() == name {
			before, err := l.Read(ctx, listing.Entries[i-1])
			if err == nil && !before.Kind.Closes() { // what is behind such an entry came across a hole
				err = l.follows(before, head)
			}
			if err != nil {
				return nil, err
			}
		}
		return l.walk(ctx, epochs, head)
	}
	return nil, nil
}

// walk continues from a head to what follows it, through all epochs.
func (l *Log) walk(ctx context.Context, epochs []Epoch, head Record) ([]Epoch, error) {
	for {
		next := head.Next()
		if head.Kind.Closes() {
			next = Name{head.Epoch + 1, 0}
		}
		r, ok, err := l.find(ctx, next)
		if err == nil && !ok && next.Number > 0 && epochs[len(epochs)-1].Hole {
			next = Name{head.Epoch + 1, 0}
			r, ok, err = l.find(ctx, next)
		}
		if err != nil || !ok {
			return epochs, err
		}
		if next.Number > 0 {
			if err := l.follows(head, r); err != nil {
				return nil, err
			}
			epochs[len(epochs)-1].moveTo(ctx, r)
		} else {
			e, err := l.epoch(ctx, r)
			if err != nil {
				return nil, err
			}
			epochs = append(epochs, e)
		}
		head = r
	}
}

// follows checks that an entry follows the one before it in the epoch.
func (l *Log) follows(before, r Record) error {
	if r.Previous.SHA256 == before.SHA256 {
		return nil
	}
	return fault.New(fault.Corrupt, "entry %s does not follow entry %s of this log",
		fault.Path(l.place, r.Name.Path()),
		before.Name).
		Remedy("to list the entries that do not belong together: %s", fault.Run("verify", "-r", l.place))
}

// moveTo makes another entry the head of the epoch.
func (e *Epoch) moveTo(ctx context.Context, head Record) {
	e.Hole = e.Hole || e.Head != (Ref{}) && head.Name != e.Head.Next()
	e.Head, e.Before, e.Kind, e.Closer, e.Offer = head.Ref(), Ref{}, head.Kind, "", Offer{}
	e.Host, e.Path, e.Node = head.Host, head.writerPath(ctx), head.Node
	e.Fenced = head.IsMigrated() && head.Kind == Closed
	if head.Previous != nil {
		e.Before = *head.Previous
	}
	if head.Kind.Closes() {
		e.Closer = head.Promotion.ID
	}
	if head.Offer != nil {
		e.Offer = *head.Offer
	}
}

// epoch describes the epoch of a head.
func (l *Log) epoch(ctx context.Context, head Record) (Epoch, error) {
	var e Epoch
	e.moveTo(ctx, head)
	zero, ok, err := l.find(ctx, head.Zero())
	if err != nil || !ok {
		return e, err
	}
	e.Turn = turnOf(zero.Ref(), zero.Entry)
	if e.Fork, err = l.Locate(ctx, e.Fork); head.Number == 0 {
		e.Before = e.Fork
	}
	return e, err
}

// standing returns how an entry stands in the log, and the kind of what is behind it there.
func (l *Log) standing(ctx context.Context, at Ref, epochs []Epoch) (here Standing, next Kind, err error) {
	if next, err = l.kindOf(ctx, at.Next(), epochs); err != nil {
		return NotSeen, "", err
	}
	for _, e := range epochs {
		if e.Head == at || e.Zero == at || e.Before == at && at.Epoch == e.Head.Epoch {
			return Same, next, nil
		}
	}
	r, ok, err := l.find(ctx, at.Name)
	switch {
	case err != nil:
		return NotSeen, "", err
	case !ok:
		return Absent, next, nil
	case r.SHA256 == at.SHA256:
		return Same, next, nil
	case r.Kind.Closes():
		return Closing, next, nil
	}
	return Other, next, nil
}

// kindOf returns the kind of an entry, "" when the log has none of the name. The walk has looked behind every head.
func (l *Log) kindOf(ctx context.Context, name Name, epochs []Epoch) (Kind, error) {
	for _, e := range epochs {
		if e.Head.Name == name {
			return e.Kind, nil
		}
		if e.Head.Epoch == name.Epoch && name.Number > e.Head.Number {
			return "", nil
		}
	}
	r, ok, err := l.find(ctx, name)
	if !ok {
		return "", err
	}
	return r.Kind, nil
}

// HadOtherMaster reports whether another host has begun one of the epochs from one to another, both included. An epoch
// whose first entry cannot be read counts as such.
func (l *Log) HadOtherMaster(ctx context.Context, host string, from, to int) bool {
	for epoch := from; epoch <= to; epoch++ {
		if zero, err := l.Read(ctx, Name{Epoch: epoch}); err != nil || zero.Host != host {
			return true
		}
	}
	return false
}
