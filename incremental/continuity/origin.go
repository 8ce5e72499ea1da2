package continuity

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// ErrNeedsFull is a kind of the error of a shipment with the verdict history.NeedsFull.
var ErrNeedsFull = errors.New("a target needs a full backup")

// ErrOtherMaster is a kind of the refusal of a new repository whose Data.fs has all that a target has, but which is
// not that of the target's master. Only a person knows whether that master is lost.
var ErrOtherMaster = errors.New("another host is the master of the target")

// Origin is the repository that is shipped.
type Origin struct {
	Repository backend.Source
	Log        *history.Log
	Line       history.Line
	Data       string       // path of the live Data.fs; "": it is on another host
	Hint       hints.Target // about the target, as the last shipment left it
	// Target lets Data.fs be compared with the stored increments there, and Warn gets the reason if that is needed and
	// not possible. Only a caller that sends something sets them.
	Target backend.Source
	Warn   func(error)
}

// Of returns how the head of a target stands in the source. there is the sight of its log, which has an entry.
func (s Origin) Of(ctx context.Context, target *history.Log, there history.Sight) (history.Origin, error) {
	e := there.Epochs[len(there.Epochs)-1]
	o, err := s.Log.Origin(ctx, s.Line, e.Head)
	if err != nil || o.Head == history.Other || e.Kind.Closes() {
		return o, err
	}
	if o.Head == history.Absent && e.Head == s.Hint.Log.Head {
		o.Head = history.Same // retention has removed it since it was shipped
	}
	switch {
	case o.Head == history.Same && !e.Kind.Increment() && o.Chain != history.Name{}:
		if isJoined, err := hasChain(ctx, target, e.Head); err != nil || isJoined {
			return o, err
		}
		o.Head = history.Unjoined
	case o.Head != history.Same && s.Line.NeedsEvidence(e):
		if isCovered, err := s.covers(ctx, target, e); err != nil || !isCovered {
			return o, err
		}
		o.Head = history.Covered
	}
	return o, nil
}

// hasChain reports whether a log has the increment that a delta after its head would continue, and the full of that.
func hasChain(ctx context.Context, log *history.Log, head history.Ref) (bool, error) {
	newest, ok, err := log.NewestIncrement(ctx, head)
	if ok {
		_, ok, err = log.FullOf(ctx, newest)
	}
	return ok, err
}

// covers reports whether the database continues the newest epoch of the target, whose head the source does not have.
func (s Origin) covers(ctx context.Context, target *history.Log, e history.Epoch) (bool, error) {
	first, err := s.Log.Read(ctx, s.Line.Turns[0].Zero.Name)
	if err != nil {
		return false, err
	}
	if p := first.Promotion; p != nil { // the log begins later, and this entry lists the promotions before it
		if i := slices.IndexFunc(p.Led, func(r history.Ref) bool { return r.Epoch == e.Head.Epoch }); i >= 0 {
			return p.Led[i] == e.Zero, nil
		}
	}
	newest, ok, err := target.NewestIncrement(ctx, e.Head)
	if err != nil || !ok {
		return false, err
	}
	v, c, err := s.judge(ctx, newest)
	if err = cmp.Or(err, c.Outage()); err != nil || v.Descends() {
		return err == nil, err
	}
	// The backups have accepted this file, and the target keeps what it has. So a doubt does not stop its backups.
	isOpen := v.Relation != RolledBack && c.Newest.Is == Packable
	if isOpen && s.Warn != nil {
		s.Warn(fault.New(nil, "transaction %s is missing, which a pack may have removed", c.Newest.TID).
			Because(c.Unread).Remedy("if the master was rolled back, recover that point from the target before "+
			"retention removes it: --at %s", c.Newest.TID))
	}
	return isOpen, nil
}

// judge returns the relation of the database to the newest increment of the target. Without Data.fs, the evidence is
// from the repository.
func (s Origin) judge(ctx context.Context, newest history.Record) (Verdict, *Case, error) {
	data, closer, err := filestorage.Open(s.Data)
	c := Descent(data, s.Target, newest)
	c.IsAccepted = true
	if s.Hint.OtherHistory != "" {
		c.Refused = c.Newest
	}
	if err == nil {
		defer closer.Close()
		v, err := c.Decide(ctx)
		return v, &c, err
	}
	c.Tried = ^Probe(0)
	c.Newest.Is, err = s.seek(ctx, c.Newest.TID)
	return Judge(c.Evidence), &c, err
}

// seek looks for a transaction in the repository.
func (s Origin) seek(ctx context.Context, tid filestorage.TID) (Presence, error) {
	if _, has, err := repository.FindTransaction(ctx, s.Repository, tid); has || err != nil {
		return Present, err
	}
	newest, ok, err := s.Log.NewestIncrement(ctx, s.Line.At)
	if ok {
		newest, ok, err = s.Log.FullOf(ctx, newest)
	}
	if ok && tid <= newest.Data.PackedTo {
		return Packable, err
	}
	return Missing, err
}
