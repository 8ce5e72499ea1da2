package history

import (
	"cmp"
	"slices"
)

// Question is what a command asks the judge.
type Question int

// The questions. Each is asked again after every step, until the verdict's step is Stop.
const (
	Backup   Question = iota // a master about its own repository
	Ship                     // the log of a repository (View.Node.Line) about a target
	Watch                    // a standby about the repository that it follows
	Promote                  // a node that is to be the master about the repository that it follows
	Handover                 // a master about the repository that its successor follows
	Rejoin                   // a node about the repository that it is to follow
)

// Judge answers a question by a view. It is a pure function: all judgements of who may write what are made here.
func Judge(q Question, v View) Verdict {
	switch q {
	case Backup:
		return v.backup()
	case Ship:
		return v.ship()
	case Watch:
		return v.watch()
	case Promote:
		return v.promote()
	case Handover:
		return v.handover()
	case Rejoin:
		return v.rejoin()
	}
	return v.say(StateUnknown, Stop)
}

// say returns a verdict about nothing in particular.
func (v View) say(r Rule, s Step) Verdict { return Verdict{Rule: r, Step: s, Place: v.Log.Place} }

// about returns a verdict about an entry.
func (v View) about(r Rule, s Step, entry Ref) Verdict {
	d := v.say(r, s)
	d.Entry = entry
	return d
}

// by returns a verdict about an entry, and the host that wrote the head of an epoch.
func (v View) by(r Rule, s Step, entry Ref, e Epoch) Verdict {
	d := v.about(r, s, entry)
	d.Host = e.Host
	return d
}

// follows returns the entry behind the head of an epoch.
func follows(e Epoch) Ref { return Ref{Name: e.Head.Next()} }

// strange returns a verdict when the log cannot be compared with what the node has: it is unknown, of another
// lineage or of another history. What is unknown is never taken for "nobody".
func (v View) strange() (Verdict, bool) {
	n, log := v.Node, v.Log
	switch {
	case !log.Known || log.Err != nil:
		d := v.say(Unreadable, Stop)
		if d.Err = log.Err; d.Err == nil {
			d.Err = errNotSeen
		}
		return d, true
	case len(log.Epochs) == 0:
		return Verdict{}, false
	case n.Lineage != "" && n.Lineage != log.Lineage:
		return v.say(Foreign, Stop), true
	}
	// Two promotions to one epoch are two histories, whatever was promoted later: which is the right one a person
	// decides.
	for _, t := range n.Turns {
		e, ok := log.epoch(t.Zero.Epoch)
		known := ok && e.Zero.SHA256 != Hash{} && t.Zero.SHA256 != Hash{}
		if known && e.Zero.SHA256 != t.Zero.SHA256 {
			return v.by(TwoHistories, Stop, e.Zero, e), true
		}
	}
	if log.Here == Other {
		return v.parted(), true
	}
	return Verdict{}, false
}

// parted answers when the log has another entry than the node. If both are of one epoch, which begins alike, its
// master has written both: it went back to an older moment, or was copied. A later promotion tells which one is stale.
func (v View) parted() Verdict {
	n, e := v.Node, v.Log.newest()
	d := v.by(TwoHistories, Stop, Ref{Name: n.Anchor(e.Head.Epoch).Name}, e)
	begun, _ := v.Log.epoch(min(n.At.Epoch, e.Head.Epoch))
	known := begun.Zero.SHA256 != Hash{}
	switch {
	case !known || !slices.ContainsFunc(n.Turns, func(t Turn) bool { return t.Zero == begun.Zero }):
	case n.At.Epoch > e.Head.Epoch:
		d.Rule = Outdated
	case n.At.Epoch < e.Head.Epoch || n.Role == Standby:
		d.Rule = Parted
	}
	return d
}

// ended returns the verdict for whoever writes an epoch that has ended in the log.
func (v View) ended() (Verdict, bool) {
	at := v.Node.At
	last := v.Log.newest()
	if last.Head.Epoch > at.Epoch {
		e, ok := v.Log.epoch(at.Epoch + 1)
		if !ok {
			e = last
		}
		return v.by(Superseded, CopyPromoted, e.Zero, e), true
	}
	if last.Head.Epoch < at.Epoch || !last.closed() {
		return Verdict{}, false
	}
	if last.Fenced {
		return v.about(Superseded, Stop, Ref{Name: Name{last.Head.Epoch + 1, 0}}), true
	}
	if last.Kind == Taken && v.Node.Promotion == "" {
		return v.by(HandedOver, RecordStandby, last.Head, last), true
	}
	return v.by(NoMaster, Stop, last.Head, last), true
}

// deliver returns the step that brings the node's newest epoch to a log of an earlier one. An epoch begins only
// where the one before it was closed.
func (v View) deliver() Verdict {
	e := v.Log.newest()
	var turn Turn
	for _, t := range v.Node.Turns {
		if t.Zero.Epoch > e.Head.Epoch {
			turn = t
			break
		}
	}
	d := v.about(MustPromote, CreatePromoted, turn.Zero)
	if !e.closed() {
		d = v.about(MustClose, CreateClosed, follows(e))
	}
	d.Promotion = turn.Promotion
	return d
}

// offerOpen returns the verdict about the offer that is the head of e. Its place is the one that decides the offer.
func (v View) offerOpen(e Epoch) Verdict {
	d := v.by(OfferOpen, Stop, e.Head, e)
	d.Place = cmp.Or(e.Offer.Target, d.Place)
	return d
}

// noMaster returns a verdict when this node is no master, or the log cannot be compared.
func (v View) noMaster() (Verdict, bool) {
	switch v.Node.Role {
	case Standby:
		return v.say(IsStandby, Stop), true
	case UnknownRole:
		return v.say(StateUnknown, Stop), true
	}
	return v.strange()
}

func (v View) backup() Verdict {
	n, log := v.Node, v.Log
	if d, ok := v.noMaster(); ok {
		return d
	}
	if len(log.Epochs) == 0 {
		switch {
		case n.At == Ref{}:
			return v.about(MayBegin, CreateBegin, Ref{Name: Name{1, 0}})
		case n.At.Number == 0 && len(n.Turns) > 0:
			d := v.about(MustPromote, CreatePromoted, n.Turns[len(n.Turns)-1].Zero)
			d.Promotion = n.Turns[len(n.Turns)-1].Promotion
			return d
		}
		return v.say(Emptied, Stop)
	}
	e := log.newest()
	if n.At == (Ref{}) { // the state was lost: the log reports whether this host wrote last
		v.Node.At.Name, n.At.Name = e.Head.Name, e.Head.Name
	}
	if d, ok := v.ended(); ok {
		return d
	}
	if e.Head.Epoch < n.At.Epoch {
		return v.deliver()
	}
	switch {
	case e.Head.Number < n.At.Number:
		return v.about(RolledBack, Stop, e.Head)
	case e.Kind == Offered:
		return v.offerOpen(e)
	case !e.isWrittenBy(n) && !v.Adopt:
		d := v.by(OtherWriter, Stop, e.Head, e)
		d.Err = writers{e.Host, e.Path, n.Host, n.Path}
		return d
	case e.Head != n.At:
		return v.about(RecordOwn, RecordHead, e.Head)
	}
	return v.about(MayPublish, CreateNext, follows(e))
}

func (v View) ship() Verdict {
	d := v.shipNext()
	if d.Rule == Parted {
		if d.Rule = TwoHistories; v.Log.newest().Head.Epoch > v.Node.At.Epoch {
			d.Rule = StaleOrigin
		}
	}
	if d.Rule != TwoHistories && d.Rule != OtherWriter || v.Node.Role != Master || v.Node.ID == "" {
		return d
	}
	if v.Node.Kind == Promoted { // of another host: a stale master has learned of it
		return d
	}
	// The writer of both is the same, and has had what is there: an older copy of it goes on here.
	if e := v.Log.newest(); e.Node == v.Node.ID && e.Head.Epoch == v.Node.At.Epoch && d.Entry.Number > 0 {
		d.Rule = WentBack
	}
	return d
}

func (v View) shipNext() Verdict {
	n, log := v.Node, v.Log
	if d, ok := v.strange(); ok {
		return d
	}
	if len(n.Turns) == 0 {
		return v.say(Waiting, Stop)
	}
	if len(log.Epochs) == 0 {
		return v.about(MustSend, CopyNext, n.Turns[0].Zero)
	}
	e := log.newest()
	master := n.Role == Master
	switch {
	case e.Head.Epoch > n.At.Epoch && v.contained(!master):
		return v.say(TargetAhead, Stop)
	case e.Head.Epoch > n.At.Epoch:
		d, _ := v.ended()
		return d
	case e.Head.Epoch < n.At.Epoch:
		return v.shipEpoch(e)
	case log.Here == Same && e.Head == n.At && v.Origin.Next == Taken:
		return v.about(MustSend, CopyNext, follows(e))
	case log.Here == Same && e.Head == n.At && v.Origin.Head == Unjoined:
		return v.about(NeedsFull, Stop, e.Head)
	case log.Here == Same && e.Head == n.At:
		return v.say(NothingNew, Stop)
	case log.Here == Same && e.Kind == Taken && v.Origin.Head == Same:
		return v.by(HandedOver, Stop, e.Head, e)
	case log.Here == Same && n.Kind == Offered && (log.Next == Taken || log.Next == Withdrawn):
		return v.by(Outcome, CopyOutcome, Ref{Name: n.At.Next()}, e)
	case e.closed() && (master || log.Here != Same):
		return v.by(NoMaster, Stop, e.Head, e)
	case log.Here == Same && !master:
		return v.say(TargetAhead, Stop)
	case log.Here == Same:
		return v.by(OtherWriter, Stop, e.Head, e)
	}
	return v.sendAfter(e)
}

// contained reports whether the last entry of the node is on the timeline of the log. Without end the last entry of
// its epoch there does not count: a master has written every entry of its epoch, so a repository that lacks some of
// them is not the master's.
func (v View) contained(end bool) bool {
	at := v.Node.At
	last, on, _ := v.Log.End(at.Epoch)
	return on && (end && at == last || at.Number < last.Number && v.Log.Here == Same)
}

// shipEpoch answers for a target whose newest epoch is before that of the source: what it lacks of its own epoch goes
// there first, then the epoch is closed. Its entries beyond the fork point become stale there.
func (v View) shipEpoch(e Epoch) Verdict {
	anchor := v.Node.Anchor(e.Head.Epoch)
	if !e.closed() && anchor.Epoch == e.Head.Epoch && v.Log.Here == Absent {
		return v.sendAfter(e)
	}
	return v.deliver()
}

// sendAfter answers for a target that ends with the head of e. It gets the entry that follows, if the source has that
// and the target can use it. Otherwise a full bridges the gap: that of the source's chain, in this epoch or a later
// one, or else a new one. A target that has no increment yet begins with that chain, too.
func (v View) sendAfter(e Epoch) Verdict {
	from := v.Origin
	later := from.Chain.Compare(e.Head.Name) > 0
	isUsable := from.Head == Same && from.Next != "" && !from.Next.Closes() ||
		from.Head == Unjoined && from.Next == Full
	switch {
	case from.Head == Other:
		return v.by(TwoHistories, Stop, e.Head, e)
	case from.Head != Same && from.Head != Unjoined && from.Head != Covered && !v.Node.hasEnded(e):
		return v.about(Incomparable, Stop, e.Head)
	case isUsable && !(later && bare(v.Log.Epochs)):
		return v.about(MustSend, CopyNext, follows(e))
	case later && from.Chain.Epoch == e.Head.Epoch:
		return v.about(MustSend, CopyNext, Ref{Name: from.Chain})
	case e.Head.Epoch < v.Node.At.Epoch:
		return v.deliver()
	}
	return v.about(NeedsFull, Stop, e.Head)
}

func (v View) handover() Verdict {
	n, log := v.Node, v.Log
	if d, ok := v.noMaster(); ok {
		return d
	}
	if len(log.Epochs) == 0 {
		return v.say(Emptied, Stop)
	}
	if d, ok := v.ended(); ok {
		return d
	}
	e := log.newest()
	switch {
	case e.Kind == Offered && e.Node == n.ID:
		return v.about(OfferOpen, Stop, e.Head)
	case e.Head != n.At:
		return v.about(NotShipped, Stop, e.Head)
	}
	for _, s := range v.Successors {
		if s.Acceptance != "" && s.At == n.At {
			d := v.about(MayOffer, CreateOffer, follows(e))
			d.Host = s.Host
			return d
		}
	}
	return v.say(NoSuccessor, Stop)
}
