package transport

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/repo/hintfacts"
	"zodbrepl/internal/repo/legacy"
)

// maxAgain is how often a run takes the same step: another host may be faster.
const maxAgain = 5

// run asks the judge about the target and takes the step that it names, until there is none left. Each step is one
// entry, with its data before it, so a run that dies is continued by the next.
func (s *shipment) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	s.early = func() history.Name { return history.Name{} }
	s.created = func() creation { return creation{} }
	s.settled = func() error { return nil }
	defer func() {
		cancel()
		s.early()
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
			s.sendNames(ctx, false)
			s.forwardDamage(ctx)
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
	head := s.hint.Log.Head
	if head.Compare(s.sent.Name) < 0 { // the target has lost what it had
		if head.Epoch == s.sent.Epoch {
			s.noteLostEnd(ctx)
		}
		s.sent = history.Ref{}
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
			s.noteChain(ctx)
			err = s.recallDat(ctx)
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

// stop ends the run with a verdict, or begins the target anew when it holds another history and the operator has said
// so.
func (s *shipment) stop(ctx context.Context, v history.Verdict) (done bool, err error) {
	if s.Anew && isOther(v) {
		return false, s.beginAnew(ctx)
	}
	if err := auditstate.ChangeBehind(ctx, v, s.target, s.Repository); err != nil {
		return true, fault.New(nil, "").Because(err).Keeping("nothing was written there")
	}
	if v.Rule == history.WentBack && s.isSwapped(ctx) {
		return true, fault.New(fault.Diverged, "%s is the master's repository, and has later backups than its "+
			"target %s", s.target, s.Repository).Keeping("nothing was written there").
			Remedy("swap -r and --target: %s", fault.Run("ship", "-r", s.where, "--target", s.Repository))
	}
	switch v.Rule {
	case history.TwoHistories, history.WentBack, history.Outdated, history.StaleOrigin:
		v.Err = s.fork(ctx)
		hintfacts.SetOtherHistory(&s.hint, v.Rule)
	case history.Incomparable:
		hintfacts.SetOtherHistory(&s.hint, v.Rule)
	case history.NeedsFull:
		return true, s.askForFull(ctx, v)
	}
	if err = explained(v); err != nil && isOther(v) && v.Rule != history.Unreadable && s.checkAnew() != nil {
		err = fault.New(nil, "").Because(err).Remedy("compare the two histories: %s\n"+
			"if that of the target is right, recover from the target or rejoin it\n"+
			"if that of this repository is right, ship to a new prefix or directory: this target holds only one",
			fault.Run("log", "-r", s.where))
	}
	if err != nil && isOther(v) && v.Rule != history.Unreadable {
		err = s.orEmptiedRepository(ctx, err)
	}
	if err == nil && v.Rule == history.HandedOver {
		s.Log.Info(v.Text(), "target", s.where)
	}
	return true, err
}

// isSwapped reports whether the source gets its shipments from the target, and has nothing that the target lacks.
func (s *shipment) isSwapped(ctx context.Context) bool {
	head := s.from.Line().At
	there, err := s.log.Read(ctx, head.Name)
	if err != nil || there.Ref() != head {
		return false
	}
	note, _ := hintfacts.ReadSource(ctx, s.Repository)
	return note.Repository == s.target.String()
}

// fork names the entry behind which the histories of the repository and of the target part.
func (s *shipment) fork(ctx context.Context) error {
	fork, err := history.ForkPoint(ctx, s.own, s.log, s.from.Line().At, s.hint.Log.Head)
	switch {
	case err != nil:
		return fmt.Errorf("cannot determine where the two histories diverge: %w", err)
	case fork == (history.Ref{}):
		return errors.New("the two histories have no entry in common")
	}
	return fmt.Errorf("the last entry that both have is %s", fork.Name)
}
