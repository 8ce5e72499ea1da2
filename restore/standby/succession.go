package standby

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
)

// The steps of a promotion, each of them one durable write. Watch does them as well: for an offer of its master, and
// for a promotion that died. What a crash leaves after each point:
//
//	promoting   the state has the promotion's id, and a log may name it from now on: the next watch or promote
//	            continues under the same id
//	closed      the epoch has ended in the log, by closed or taken: nothing follows there any more
//	entry kept  the state has the bytes of the promoted entry, and nothing more is applied
//	begun       the log has the promoted entry: this node is the master, though its state does not say so yet
//	expiring    Data.fs has some of its empty transactions, or with "expired" all: see clientcache.Expire
//	promoted    the state says so. If it was a watch, the next one starts the ZEO server
//	unexpired   another host has won, and Data.fs has no empty transactions any more: the next run ends the promotion
//
// A promotion may be continued in another repository, whose newest epoch is a different one. Until its entry is kept,
// it then aims at the next epoch of that repository. Afterwards it cannot change: a log may have the entry.

// begin gives a promotion to an epoch its id.
func (s *follower) begin(ctx context.Context, epoch int, taking bool) error {
	if err := s.needIndex(ctx); err != nil { // before anything is final: later it does not take long
		return err
	}
	st := s.state.current
	st.Promoting = &node.Promoting{ID: uuid.NewString(), Epoch: epoch, Taking: taking}
	if err := s.state.write(st); err != nil {
		return err
	}
	crashpoint.At(ctx, "promoting")
	return nil
}

// aim makes the state have a promotion to that epoch, before anything is written to the log: the epoch tells the judge
// whether another host was faster.
func (s *follower) aim(ctx context.Context, epoch int, taking bool) error {
	st := s.state.current
	if st.Promoting == nil {
		return s.begin(ctx, epoch, taking)
	}
	p := *st.Promoting
	if p.Entry != nil {
		return fault.New(fault.Refused, "this node is being promoted to epoch %d, but the next epoch in %s is %d",
			p.Entry.Epoch, s.src, epoch).
			Keeping("nothing was written").
			Remedy("promote with the repository in which the promotion began, even if that repository is lost: %s",
				fault.Run("promote", "--data", s.data, "--from", "OTHER"))
	}
	p.Epoch = epoch
	st.Promoting = &p
	return s.state.write(st)
}

// closeEpoch ends the newest epoch in the log, with a closed entry, or with a taken one where the master has offered
// its role. Nothing can follow there, so what is applied then is all that there is. The master withdraws an offer with
// the same number: one of the two wins.
func (s *follower) closeEpoch(ctx context.Context, kind history.Kind, v history.Verdict, sight history.Sight) error {
	if !s.state.aimsAt(ctx, v.Entry.Epoch+1) {
		return s.aim(ctx, v.Entry.Epoch+1, kind == history.Taken)
	}
	e := s.state.current.NewEntry(kind, v.Entry.Name, sight.Epochs[len(sight.Epochs)-1].Head, s.now(), s.version)
	e.Promotion = &history.Promotion{ID: s.state.current.Promoting.ID}
	if err := s.publisher.publish(ctx, e); err != nil {
		return err
	}
	crashpoint.At(ctx, "closed")
	return nil
}

// beginEpoch creates the promoted entry, which was kept in the state before: a lost answer cannot become a second
// promotion.
func (s *follower) beginEpoch(ctx context.Context, v history.Verdict, sight history.Sight) error {
	if !s.state.aimsAt(ctx, v.Entry.Epoch) {
		return s.aim(ctx, v.Entry.Epoch, false)
	}
	if s.state.current.Promoting.Entry == nil {
		if !s.state.current.Promoting.Taking { // an offer follows the last commit
			later := repository.RefuseLaterJournals(ctx, s.src, s.state.current.Applied.Entry.Name)
			if err := s.refuseLater(later); err != nil {
				return err
			}
		}
		// Nothing follows in the log, and the journal may have more.
		if !s.noDrain && !s.state.current.Promoting.Taking {
			if err := s.drainJournal(ctx); err != nil {
				return err
			}
		}
		view := s.view(ctx, sight)
		view.NoDrain = false
		drained := view.Node.Role == history.Standby && history.Judge(history.Promote, view).Step == v.Step
		return s.keepEntry(ctx, v.Entry.Name, drained)
	}
	if err := s.publisher.publish(ctx, s.state.current.Promoting.Entry); err != nil {
		return err
	}
	crashpoint.At(ctx, "begun")
	return nil
}

// mostLed is how many promotions a promoted entry may list.
const mostLed = 32

// keepEntry puts the promoted entry into the state.
func (s *follower) keepEntry(ctx context.Context, name history.Name, drained bool) error {
	if err := (undoing{s}).mustHaveRollback(); err != nil {
		return err
	}
	if s.local.file != nil {
		if err := s.index.save(ctx, s.local.file, s.state.current); err != nil {
			s.logger.Warn("the index could not be written: the ZEO server builds it when it starts", "data", s.data,
				"err", err)
		}
	}
	st := s.state.current
	e := st.NewEntry(history.Promoted, name, st.Applied.Entry, s.now(), s.version)
	e.Promotion = &history.Promotion{ID: st.Promoting.ID, Boundary: &st.Applied.Boundary.Boundary, Drained: drained,
		NewestStamp: string(st.Applied.Stamp)}
	for _, t := range st.Line().Turns {
		if t.Zero.Epoch > 1 {
			e.Promotion.Led = append(e.Promotion.Led, t.Zero)
		}
	}
	e.Promotion.Led = e.Promotion.Led[max(0, len(e.Promotion.Led)-mostLed):]
	p := *st.Promoting
	p.Entry = e
	p.Epoch = name.Epoch
	st.Promoting = &p
	if err := s.state.write(st); err != nil {
		return err
	}
	crashpoint.At(ctx, "entry kept")
	return nil
}

// recordPromoted makes the node the master, with one write of the state.
func (s *follower) recordPromoted(ctx context.Context, v history.Verdict, report func() node.PromotionReport) error {
	if s.state.current.Promoting == nil {
		return s.begin(ctx, v.Entry.Epoch, false)
	}
	e := s.state.current.Promoting.Entry
	switch {
	case v.Rule == history.Assumed:
		r, err := s.source.read(ctx, v.Entry.Name)
		if err != nil {
			return err
		}
		e = r.Entry
	case e == nil:
		return s.keepEntry(ctx, v.Entry.Name, false)
	}
	st, p := s.state.current, report()
	p.Time = s.now().UTC()
	p.Host = st.Host
	p.Boundary = st.Applied.Boundary
	p.Handover = st.Promoting.Taking && p.Undelivered == ""
	p.Drained = e.Promotion.Drained
	isGivenUp := s.givesUp && p.Undelivered == "" // by a person, who gets the list
	isComplete := p.Drained && len(p.Missing) == 0 && s.undrained == nil && !s.journals.tail.bad
	if st.Role == node.Standby && !isGivenUp && !isComplete && !p.Handover {
		if err := SuspectAbandoned(s.data); err != nil {
			return s.state.unwritable(err)
		}
	}
	if st.Role == node.Standby && !p.Handover {
		if err := s.expireCaches(ctx, p); err != nil {
			return err
		}
	}
	st.Zeros = append(slices.Clip(st.Led()), e)
	st.Role = node.Promoted
	st.Applied.Entry = e.Ref()
	st.Promoting = nil
	st.Promotion = &p
	st.Condition = node.Condition{Name: string(node.Promoted), Since: p.Time}
	st.Unserved = s.accepts
	if err := s.state.write(st); err != nil {
		return err
	}
	crashpoint.At(ctx, "promoted")
	return nil
}

// expireCaches makes ZEO clients drop their caches: the old master may have had commits that never arrived. It comes
// before the state says "promoted", after which a cluster manager starts the server without another promotion.
func (s *follower) expireCaches(ctx context.Context, report node.PromotionReport) error {
	if s.queueSize == 0 {
		return nil
	}
	o := clientcache.Options{From: report.Position, Count: s.queueSize, Index: s.index.at(report.Position)}
	if report.Newest != nil {
		o.Lost = report.Newest.LastTID
	}
	for _, m := range report.Missing {
		o.Lost = max(o.Lost, m.LastTID)
	}
	s.local.ownTail = true
	return clientcache.Expire(ctx, s.data, o)
}

// recordStandby ends a promotion that another host has won, or an offer that was withdrawn. It cuts off the empty
// transactions of that promotion, unless a server has committed after them.
func (s *follower) recordStandby(ctx context.Context, v history.Verdict) error {
	s.logger.Warn("a promotion of this node has ended without effect", "data", s.data, "reason", v.Text())
	// Before the state forgets the promotion, which is what explains these transactions after a crash.
	at := s.state.current.Applied.Position
	if s.local.ownTail && clientcache.HasOnlyEmptyEnd(ctx, s.data, at) {
		if err := s.local.keepTail(at); err != nil {
			return err
		}
		if err := s.local.cut(); err != nil {
			return err
		}
		crashpoint.At(ctx, "unexpired")
	}

	st := s.state.current
	st.Promoting = nil
	if err := s.state.write(st); err != nil || !s.local.ownTail {
		return err
	}
	s.local.ownTail = false // what its server has committed as the master is a divergence now
	return s.local.unchanged()
}

// announce reports to the source that the node is the master. A failure is only logged.
func (s *follower) announce(ctx context.Context) {
	if s.src == nil {
		return
	}
	if err := node.Report(ctx, s.src, node.StandbyStatusOf(s.state.current, ""), s.now(), time.Time{}); err != nil {
		s.logger.Warn("the status of this node could not be written", "repository", s.src, "err", err)
	}
}
