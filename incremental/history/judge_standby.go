package history

func (v View) watch() Verdict {
	n := v.Node
	switch {
	case n.Role == Master:
		return v.about(IsMaster, Stop, n.At)
	case n.Role == UnknownRole:
		return v.say(StateUnknown, Stop)
	}
	if d, ok := v.strange(); ok {
		return d
	}
	if n.Promotion != "" {
		return v.resume()
	}
	if d, ok := v.sameName(); ok {
		return d
	}
	if v.isBeforeJoined() {
		return v.about(StaleSource, Stop, v.Log.newest().Head)
	}
	return v.follow()
}

// isBeforeJoined reports whether the log ends before the epoch that a standby has joined. To follow it would bring
// back the history of a master that was replaced.
func (v View) isBeforeJoined() bool {
	return v.Node.Role == Standby && len(v.Log.Epochs) > 0 && v.Log.newest().Head.Epoch < v.Node.Joined
}

// sameName refuses a standby that was given the name and the path of its master. After its promotion, that master
// would take the new epoch for its own.
func (v View) sameName() (Verdict, bool) {
	n := v.Node
	if !n.Named || n.Role != Standby || len(v.Log.Epochs) == 0 {
		return Verdict{}, false
	}
	e := v.Log.newest()
	isTwin := e.Host == n.Host && e.Path == n.Path && e.Node != n.ID
	return v.by(SameName, Stop, e.Head, e), isTwin && !e.closed() && e.Head.Epoch >= n.At.Epoch
}

// follow answers for a standby that only follows.
func (v View) follow() Verdict {
	n, log := v.Node, v.Log
	switch {
	case len(log.Epochs) == 0 && n.At == Ref{}:
		return v.say(Waiting, Stop)
	case len(log.Epochs) == 0:
		return v.say(Emptied, Stop)
	case n.At == Ref{}:
		return v.byFull()
	}
	newest := log.newest()
	if newest.Head.Epoch < n.At.Epoch {
		return v.about(StaleSource, Stop, newest.Head)
	}
	last, on, open := log.End(n.At.Epoch)
	switch {
	case !on:
		e, _ := log.epoch(n.At.Epoch)
		return v.about(Diverged, Stop, e.Zero)
	case open:
		return v.followOpen(newest)
	case n.At.Number > last.Number:
		return v.about(Diverged, Stop, last)
	case n.At.Number < last.Number:
		return v.next()
	case n.At != last:
		return v.about(Parted, Stop, last)
	}
	return v.about(Behind, ApplyNext, v.after(n.At).Zero)
}

// after returns the epoch that begins behind an entry.
func (v View) after(fork Ref) Epoch {
	for e, ok := v.Log.newest(), true; ok; e, ok = v.Log.epoch(e.Fork.Epoch) {
		if e.Fork == fork {
			return e
		}
	}
	return Epoch{}
}

// followOpen answers for a standby in the newest epoch of the log.
func (v View) followOpen(e Epoch) Verdict {
	n := v.Node
	mine := e.Offer.Successor == n.ID && e.Offer.Acceptance == n.Acceptance && n.Acceptance != ""
	switch {
	case e.Kind == Taken && e.Before == n.At:
		return v.by(HandedOver, Stop, e.Head, e) // its successor begins the next epoch
	case v.Log.Here == Closing || e.closed() && e.Before == n.At:
		return v.by(NoMaster, Stop, e.Head, e)
	case v.Log.Here == Absent && e.Head.Number < n.At.Number:
		return v.about(StaleSource, Stop, e.Head)
	case v.Log.Here == Same && e.Head == n.At && e.Kind == Offered && mine:
		return v.about(MayTake, CreateTaken, follows(e))
	case v.Log.Here == Same && e.Head == n.At:
		return v.say(Current, Stop)
	}
	return v.next()
}

// next answers for a standby that something follows on the timeline.
func (v View) next() Verdict {
	if v.Log.Here == Same && v.Log.Next != "" && !v.Log.Next.Closes() {
		return v.about(Behind, ApplyNext, Ref{Name: v.Node.At.Next()})
	}
	return v.byFull()
}

// byFull answers for a standby whose next entry is not there.
func (v View) byFull() Verdict {
	if v.Log.Chain != (Name{}) && v.Log.Chain.Compare(v.Node.At.Name) > 0 {
		return v.about(BehindByFull, ApplyFull, Ref{Name: v.Log.Chain})
	}
	return v.say(Gap, Stop)
}

func (v View) promote() Verdict {
	n, log := v.Node, v.Log
	unknown := !log.Known || log.Err != nil
	switch {
	case n.Role == UnknownRole:
		return v.say(StateUnknown, Stop)
	case n.At == Ref{}:
		return v.say(NothingApplied, Stop)
	case n.Role == Master && unknown && !n.Offering:
		return v.about(IsMaster, Stop, n.At)
	case unknown || len(log.Epochs) == 0:
		d := v.about(Blind, RecordPromoted, Ref{Name: Name{n.At.Epoch + 1, 0}})
		d.Err = log.Err
		return d
	}
	if d, ok := v.strange(); ok {
		return d
	}
	if d, ok := v.sameName(); ok {
		return d
	}
	newest := log.newest()
	if n.Role == Master {
		if d, ok := v.ended(); ok && d.Rule == Superseded {
			return d
		}
		switch {
		case newest.Head.Epoch < n.At.Epoch:
			return v.about(IsMaster, Stop, n.At)
		case newest.closed(), n.Offering && newest.Kind == Offered && newest.Head == n.At:
			// The epoch ends here. If this log decides the offer, the successor cannot take it any more.
		case newest.Kind == Offered:
			return v.offerOpen(newest)
		default:
			return v.about(IsMaster, Stop, n.At)
		}
	}
	return v.resume()
}

// resume answers for a promotion that is under way, or begins.
func (v View) resume() Verdict {
	n, log := v.Node, v.Log
	if len(log.Epochs) == 0 {
		return v.say(Emptied, Stop)
	}
	e := log.newest()
	switch {
	case v.hasWon():
		return v.about(Assumed, RecordPromoted, e.Zero)
	case n.Promotion != "" && e.Head.Epoch >= n.Epoch: // also after it had won: then it has been replaced since
		return v.by(LostRace, RecordStandby, e.Zero, e)
	}
	if e.Head.Epoch < n.At.Epoch {
		return v.about(StaleSource, Stop, e.Head)
	}
	if n.Taking {
		if d, ok := v.resumeTaking(e); ok {
			return d
		}
	}
	if !e.closed() {
		d := v.about(MustClose, CreateClosed, follows(e))
		d.Promotion = n.Promotion
		return d
	}
	if d, ok := v.drain(e); ok {
		return d
	}
	d := v.about(MustPromote, CreatePromoted, Ref{Name: Name{e.Head.Epoch + 1, 0}})
	d.Promotion = n.Promotion
	return d
}

// hasWon reports whether the newest epoch of the log, which has one, began with the promotion that is under way.
func (v View) hasWon() bool {
	n, e := v.Node, v.Log.newest()
	return n.Promotion != "" && e.Head.Epoch == n.Epoch && e.Promotion == n.Promotion
}

// drain returns what is to be done before the node has all that the closed log had. Role Master has nothing to
// apply: its Data.fs has been written since.
func (v View) drain(e Epoch) (Verdict, bool) {
	if v.NoDrain || v.Node.Role == Master || e.Before == v.Node.At || v.Log.Here == Closing {
		return Verdict{}, false
	}
	if v.Node.At.Epoch == e.Head.Epoch && v.Node.At.Number > e.Head.Number {
		return Verdict{}, false // the node has more, from another repository
	}
	return v.follow(), true
}

// resumeTaking answers for a node that has begun to take an offer, and may have died before it knew the outcome.
func (v View) resumeTaking(e Epoch) (Verdict, bool) {
	n := v.Node
	switch {
	case e.Kind == Taken && e.Closer == n.Promotion:
		return Verdict{}, false
	case e.Head == n.At && e.Kind == Offered:
		return v.about(MayTake, CreateTaken, follows(e)), true
	}
	return v.about(OfferGone, RecordStandby, n.At), true
}

func (v View) rejoin() Verdict {
	n, log := v.Node, v.Log
	if n.Role == UnknownRole {
		return v.say(StateUnknown, Stop)
	}
	d, ok := v.strange()
	switch {
	case (!ok || d.Rule == Parted) && v.isBeforeJoined():
		return v.about(StaleSource, Stop, log.newest().Head)
	case ok && (d.Rule == Parted || d.Rule == TwoHistories && v.Yield):
		return v.about(MustRejoin, CutBack, log.newest().Head)
	case ok:
		return d
	case len(log.Epochs) == 0 && len(n.Turns) == 0:
		return v.say(NotBegun, Stop)
	case len(log.Epochs) == 0:
		return v.say(Emptied, Stop)
	}
	e := log.newest()
	if v.hasWon() {
		return v.about(Assumed, RecordPromoted, e.Zero) // the node is the master, and did not know it
	}
	if e.Head.Epoch < n.At.Epoch {
		return v.about(StaleSource, Stop, e.Head)
	}
	if n.Role == Master {
		switch d, over := v.ended(); {
		case !over && v.HasLeft:
		case !over:
			return v.about(IsMaster, Stop, n.At)
		case e.Fenced: // the new history is elsewhere
			return v.about(StaleSource, Stop, e.Head)
		case d.Rule != Superseded:
			return d
		}
		return v.about(MustRejoin, CutBack, e.Head)
	}
	switch d := v.follow(); d.Rule {
	case Diverged, Parted, Gap:
		return v.about(MustRejoin, CutBack, e.Head)
	case StaleSource:
		return d
	}
	return v.say(NothingToDo, Stop)
}
