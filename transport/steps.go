package transport

import (
	"context"
	"errors"
	"io/fs"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// maxAgain is how often a run takes the same step: another host may be faster.
const maxAgain = 5

// run asks the judge about the target and takes the step that it names, until there is none left. Each step is one
// entry, with its data before it, so a run that dies is continued by the next.
func (s *shipment) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s.created = func() creation { return creation{} }
	s.settled = func() error { return nil }
	defer func() {
		cancel()
		s.blobs.awaitEarly()
		_ = s.settled()
	}()
	var last history.Verdict
	for again := 0; ; {
		v, err := s.judge(ctx)
		if err != nil {
			return err
		}
		if again++; v != last {
			again = 0
		}
		if last = v; again == maxAgain {
			return fault.New(fault.Busy, "%s; tried %d times, but the target did not change as expected", v.Text(),
				again).Keeping("every increment there is unchanged").
				Remedy("if the next shipment fails too, compare the log of the target with that of this "+
					"repository: %s", fault.Run("log", "-r", s.where))
		}
		done := false
		switch v.Step {
		case history.CopyNext, history.CreateClosed, history.CreatePromoted:
			err = s.prepare(ctx)
		}
		if v.Rule == history.NothingNew {
			err = legacy.Migrate(ctx, s.target, s.Log)
		}
		switch {
		case err != nil:
		case v.Step == history.CopyNext && v.Entry.Number > 0:
			s.names.send(ctx, &s.hint, s.targetState(), false)
			s.reports.forward(ctx, &s.hint, s.from.Line().At.Name, s.targetState())
			done, err = s.send(ctx, v.Entry.Name)
			if s.Anew && errors.Is(err, repository.ErrWentBack) {
				err = s.beginAnew(ctx)
			}
		case v.Step == history.CopyNext, v.Step == history.CreatePromoted:
			err = s.begin(ctx, v.Entry.Name)
		case v.Step == history.CreateClosed:
			err = s.close(ctx, v.Promotion)
		case v.Step == history.CopyOutcome:
			err = s.copyOutcome(ctx, v.Entry.Name)
		case v.Step == history.CopyPromoted:
			err = s.copyPromoted(ctx, v)
		default:
			done, err = s.stop(ctx, v)
		}
		if done || err != nil {
			return err
		}
	}
}

// judge reads both logs, and asks what the target gets.
func (s *shipment) judge(ctx context.Context) (history.Verdict, error) {
	now := s.own.Sight(ctx, history.Line{}, s.from.Hint())
	if now.Err != nil {
		return history.Verdict{}, now.Err
	}
	if now.Hint().Head.Epoch == s.from.Hint().Head.Epoch {
		s.from = now // and else the run for another target has recorded a promotion, which this one meets as well
	}
	line := s.from.Line()
	at, err := s.own.Read(ctx, line.At.Name)
	if err != nil {
		return history.Verdict{}, err
	}
	v := history.View{Node: history.Node{ID: at.Node, Host: s.host, Lineage: s.from.Lineage, Role: history.Standby,
		Line: line, Kind: at.Kind}}
	if at.Host == s.host {
		v.Node.Role = history.Master // and else a relay
	}
	if at.Host == s.host && at.Entry.Path != history.Unrecorded {
		s.data = at.Entry.Path
	}
	s.there = s.log.Sight(ctx, line, s.hint.Log)
	v.Log = s.there
	if !s.there.Known {
		return history.Judge(history.Ship, v), nil
	}
	s.hint.Log = s.there.Hint()
	if err := s.audit.checkMount(ctx, s.hint, s.sent); err != nil {
		return history.Verdict{}, err
	}
	head := s.hint.Log.Head
	if s.before == (history.Ref{}) && len(s.there.Epochs) > 0 {
		s.doubtOldRecords(ctx)
		s.hint.NoteTakeover(s.newestEpoch().Head.Epoch, s.there.Line().At.Epoch)
	}
	if head.Compare(s.sent.Name) < 0 {
		s.noteWentBack(ctx, head)
	}
	if len(s.there.Epochs) == 0 {
		return history.Judge(history.Ship, v), nil
	}
	if v.Origin, err = s.origin(ctx, line, head); err != nil {
		return history.Verdict{}, err
	}
	if s.before == (history.Ref{}) {
		s.before = head
		if v.Origin.Head == history.Same && head != s.sent {
			s.audit.noteChain(ctx, s.log, s.hint.Log.Head)
			err = s.dat.recall(ctx, line, head)
		}
	}
	if err != nil {
		return history.Verdict{}, err
	}
	d := history.Judge(history.Ship, v)
	if d.Rule == history.Foreign {
		return s.successor(ctx, d, at)
	}
	return d, nil
}

// successor returns the promotion in a history that this host and path have begun, and d if there is none. After the
// loss of its repository, a stale master begins another history, which must not take the place of its successor's.
func (s *shipment) successor(ctx context.Context, d history.Verdict, own history.Record) (history.Verdict, error) {
	v := history.View{Log: s.there, Node: history.Node{Role: history.Master, Host: own.Host, Path: own.Entry.Path}}
	v.Log.Here = history.NotSeen
	if err := s.log.Identify(ctx, s.there, &v.Node); err != nil {
		return d, err
	}
	if p := history.Judge(history.Backup, v); p.Rule == history.Superseded {
		d, d.Step = p, history.Stop
	}
	return d, nil
}

// prepare proves, before anything is uploaded, that the target can create names exclusively. A target without a log
// must be empty; then its blobs travel while its log is begun, and with All it gets the chains of repozo.
func (s *shipment) prepare(ctx context.Context) error {
	isNew := len(s.there.Epochs) == 0
	if isNew && !s.hadBackups && !s.isBegunAnew && s.RefusePlain != nil && KeyOf(s.where) == "" {
		if err := s.RefusePlain(s.where); err != nil {
			return err
		}
	}
	if isNew {
		if err := s.checkEmpty(ctx); err != nil {
			return err
		}
		if !s.onlyNewest { // that fills a master's own repository, whose loss the master's own record shows
			if err := s.audit.noteEmptied(ctx, &s.hint, s.newestEpoch(), s.Anew || s.isBegunAnew); err != nil {
				return err
			}
		}
		s.hint.Exclusive = "" // it may be another server under the same name
	}
	if err := s.locks.prove(ctx, s.there.Chain, isNew); err != nil {
		return err
	}
	if name := s.target.String(); s.hint.Exclusive != name {
		if err := backend.ProveExclusive(ctx, s.target); err != nil {
			return err
		}
		s.hint.Exclusive = name
	}
	if err := legacy.Migrate(ctx, s.target, s.Log); err != nil {
		return err
	}
	sendsOlder := isNew && s.sendsOlder()
	if isNew {
		s.blobs.sendEarly(ctx, s.own, s.from.Chain)
	}
	if sendsOlder {
		return s.sendRepozo(ctx)
	}
	return nil
}

// begin copies the entry that begins an epoch. The hint may recall an old epoch that was deleted since: then the judge
// is asked again without it.
func (s *shipment) begin(ctx context.Context, name history.Name) error {
	r, err := s.own.Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		listed := s.own.Sight(ctx, history.Line{}, history.Hint{})
		if len(listed.Epochs) > 0 && listed.Epochs[0].Head.Epoch > name.Epoch {
			s.from = listed
			return nil
		}
	}
	if err == nil {
		_, _, err = s.log.Append(ctx, r.Entry) // when another host was faster, the judge will see it
	}
	return err
}

// close ends the newest epoch of the target for a promotion.
func (s *shipment) close(ctx context.Context, promotion string) error {
	if err := s.dat.complete(ctx); err != nil {
		return err
	}
	for _, t := range s.from.Line().Turns {
		if t.Promotion != promotion {
			continue
		}
		r, err := s.own.Read(ctx, t.Zero.Name)
		if err == nil {
			_, _, err = s.log.Append(ctx, history.ClosedFor(r.Entry, s.there.Hint().Head))
		}
		return err
	}
	return fault.New(fault.Gap, "%s does not have the promotion %s", s.own, promotion).Keeping("nothing was sent").
		Remedy("ship from a repository that has this promotion")
}
