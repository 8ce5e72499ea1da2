package history

import "slices"

// Standing says how an entry of one timeline stands in another log.
type Standing int

// The standings.
const (
	NotSeen Standing = iota // it was not looked at
	Absent                  // the log has no entry of that name
	Same                    // the log has this very entry: everything before it is the same as well
	Other                   // the log has another entry of that name
	Closing                 // the log has an entry of that name that closes the epoch there

	// Only of the head of a target, in the log that is shipped there:

	Unjoined // as Same, but the target is missing the chain that leads there, so no delta can follow
	Covered  // the log does not have the entry, but the database continues it
)

// Epoch is one epoch as a log shows it.
type Epoch struct {
	Turn // how it began

	// Hole: entries before the head are missing, so another host may have closed the epoch there.
	Hole   bool   `json:"hole,omitempty"`
	Head   Ref    `json:"head"`             // its last entry
	Before Ref    `json:"before,omitzero"`  // the one before the head
	Kind   Kind   `json:"kind"`             // of the head
	Closer string `json:"closer,omitempty"` // id of the promotion for which the head closes the epoch
	Offer  Offer  `json:"offer,omitzero"`   // of the head
	Host   string `json:"host"`             // that wrote the head
	Path   string `json:"path"`
	Node   string `json:"node"`
	// Fenced: a migrated entry closes it. A host was promoted, of which nothing else is known here.
	Fenced bool `json:"fenced,omitempty"`
}

// isWrittenBy reports whether the node has written the head. Where the path was not recorded, its state tells, which
// a master of the first epoch does not have.
func (e Epoch) isWrittenBy(n Node) bool {
	if e.Kind == Begin && e.Host == Unrecorded { // no chain is whole, and the lineage must not end with that
		return true
	}
	isOwn := e.Head.Epoch == 1 || e.Node == n.ID || e.Head == n.At
	return e.Host == n.Host && (e.Path == n.Path || e.Path == Unrecorded && isOwn)
}

// closed reports whether nothing can follow in the epoch.
func (e Epoch) closed() bool { return e.Kind.Closes() }

// Sight is what was seen of one log. The zero Sight, and one with an Err, show nothing: not that there is nothing.
type Sight struct {
	Place   string
	Known   bool
	Err     error // why it is not known
	Lineage string
	Epochs  []Epoch // that the log has, ascending; empty: the log has no entry

	Here  Standing // how the last entry of the asking Line in the newest common epoch stands in this log
	Next  Kind     // kind of the entry behind that one in this log, "" for none
	Chain Name     // the full from which this log can be followed without what is before; zero for none
}

// Origin is what ship sees of the target's head in the log that it ships from.
type Origin struct {
	Head  Standing // how the target's head stands in the source
	Next  Kind     // kind of the entry behind it in the source, "" for none
	Chain Name     // the full from which the source can be followed, and from which a new target begins
}

// newest returns the newest epoch. The log must have one.
func (s Sight) newest() Epoch { return s.Epochs[len(s.Epochs)-1] }

// bare reports whether a log has nothing but the begins and the ends of its epochs.
func bare(epochs []Epoch) bool {
	return !slices.ContainsFunc(epochs, func(e Epoch) bool {
		return e.Head.Number > 0 && !(e.closed() && e.Before.Number == 0)
	})
}

// epoch returns the epoch of a number.
func (s Sight) epoch(number int) (Epoch, bool) {
	for _, e := range s.Epochs {
		if e.Head.Epoch == number {
			return e, true
		}
	}
	return Epoch{}, false
}

// End returns the last entry of an epoch that is on the timeline of the log. open: no later epoch is on it, so it
// continues. on is false when the timeline does not touch the epoch.
func (s Sight) End(epoch int) (last Ref, on, open bool) {
	for e := s.newest(); ; {
		switch {
		case e.Head.Epoch == epoch:
			return e.Head, true, true
		case e.Head.Epoch < epoch || e.Fork.Epoch < epoch || e.Fork.Epoch >= e.Head.Epoch:
			return Ref{}, false, false
		case e.Fork.Epoch == epoch:
			return e.Fork, true, false
		}
		before, ok := s.epoch(e.Fork.Epoch)
		if !ok {
			return Ref{}, false, false
		}
		e = before
	}
}

// Turn is the begin of an epoch: a promotion, or the begin of the lineage.
type Turn struct {
	Zero      Ref    `json:"zero"`                // the first entry; without hash when the log lacks it
	Fork      Ref    `json:"fork,omitzero"`       // the entry that the promoted node had applied; zero in epoch 1
	Promotion string `json:"promotion,omitempty"` // id of the promotion; "" in epoch 1
}

// turnOf returns the turn that an entry of number 0 is.
func turnOf(zero Ref, e *Entry) Turn {
	if e.Kind != Promoted {
		return Turn{Zero: zero}
	}
	return Turn{zero, *e.Previous, e.Promotion.ID}
}

// Line is a timeline as a node or a log remembers it: its last entry, and the turns that led there, ascending. Of
// the last entry's epoch the turn is always known.
type Line struct {
	At    Ref    `json:"at"`
	Turns []Turn `json:"turns"`
}

// Anchor returns the last entry of the line that a log of the newest epoch can have, zero for none.
func (l Line) Anchor(newest int) Ref {
	at := l.At
	for i := len(l.Turns) - 1; i >= 0 && at.Epoch > newest; i-- {
		if l.Turns[i].Zero.Epoch == at.Epoch {
			at = l.Turns[i].Fork
		}
	}
	if at.Epoch > newest {
		return Ref{}
	}
	return at
}

// NeedsEvidence reports whether only the database can show that the line continues a log, if the log of the line does
// not have the head of e, its newest epoch. An epoch that began alike and has ended needs none: whatever its master
// wrote is on the line, or stale. And no evidence helps if the head is not before the end of the line.
func (l Line) NeedsEvidence(e Epoch) bool {
	return !l.hasEnded(e) && e.Head.Compare(l.Anchor(e.Head.Epoch).Name) < 0
}

// hasEnded reports whether an epoch of a log of the same lineage is one that a promotion on the line has ended.
func (l Line) hasEnded(e Epoch) bool {
	isShared := func(t Turn) bool { return t.Zero == e.Zero }
	return e.Head.Epoch < l.At.Epoch && (e.Head.Epoch == 1 || slices.ContainsFunc(l.Turns, isShared))
}

// Line returns the timeline of a log's head, for shipping from it.
func (s Sight) Line() Line {
	if len(s.Epochs) == 0 {
		return Line{}
	}
	e := s.newest()
	l := Line{At: e.Head}
	if e.closed() {
		l.At = e.Before
	}
	for {
		l.Turns = append([]Turn{e.Turn}, l.Turns...)
		before, ok := s.epoch(e.Fork.Epoch)
		if !ok || e.Fork.Epoch >= e.Head.Epoch {
			return l
		}
		e = before
	}
}

// Role is what a node is by its state.
type Role int

// The roles. A state that cannot be read gives UnknownRole.
const (
	UnknownRole Role = iota
	Standby
	Master
)

// Node is the host that asks, by its own state.
type Node struct {
	ID, Host, Path string
	Lineage        string // "" when it has none yet
	Role           Role
	Line                  // what its Data.fs has; At is zero when it has applied nothing
	Kind           Kind   // of the entry At
	Promotion      string // id of a promotion that the state says is under way, "" for none
	Epoch          int    // that this promotion wants to begin
	Taking         bool   // the promotion is the taking of an offer
	Offering       bool   // an offer is out; with Promote: the place that decides it may be lost
	// Joined is the latest epoch that its state lists. After a rejoin, Data.fs does not have that epoch yet.
	Joined int
	// Acceptance is what the node's standby status in the repository says, "" when it accepts no handover.
	Acceptance string
	// Named: Host is a configured name, which a copy of the configuration gives to another node too.
	Named bool
}

// Successor is a standby status that accepts a handover.
type Successor struct {
	Node, Host, Acceptance string
	At                     Ref
}

// View is all that one question is judged by.
type View struct {
	Node Node
	Log  Sight // the log in question
	// Origin is of ship only, where Node.Line is that of the source.
	Origin Origin
	// Successors are the standbys that accept a handover, as their statuses in the repository say.
	Successors []Successor

	Adopt   bool // the host was moved or renamed
	NoDrain bool // promote without what cannot be applied
	HasLeft bool // the master has moved away from this node: another host or path has adopted its epoch
	Yield   bool // this node gives up its promotion for the other of the same epoch
}
