package transport

import (
	"context"
	"errors"
	"fmt"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// stop ends the run with a verdict, or begins the target anew when it holds another history and the operator has said
// so.
func (s *shipment) stop(ctx context.Context, v history.Verdict) (done bool, err error) {
	if s.Anew && isOther(v) {
		return false, s.beginAnew(ctx)
	}
	if err := auditstate.ChangeBehind(ctx, v, s.target, s.Repository); err != nil {
		return true, fault.New(nil, "").Because(err).Keeping("nothing was written there")
	}
	if err := s.refuseReversed(ctx, v); err != nil {
		return true, err
	}
	if err := s.away(ctx, v); err != nil {
		return true, err
	}
	switch v.Rule {
	case history.TwoHistories, history.WentBack, history.Outdated, history.StaleOrigin:
		v.Err = s.fork(ctx)
		s.hint.OtherHistory = v.Rule
	case history.Incomparable:
		s.hint.OtherHistory = v.Rule
	case history.NeedsFull:
		return true, s.askForFull(ctx, v)
	}
	if err = explained(v); err != nil && isOther(v) && v.Rule != history.Unreadable && s.checkAnew() != nil {
		moved := "if this host is the master's former server, stop its zodbrepl jobs"
		if v.Rule == history.Foreign {
			moved = ifMovedHere
		}
		right := fault.Text("recover from the target or rejoin it")
		if v.Rule == history.WentBack {
			right = fault.Stepf("%s\nto resume from the target on this host, stop ZEO, then: %s", right,
				history.Resume)
		}
		err = fault.New(nil, "").Because(err).Remedy("compare the two histories: %s\n"+
			"if that of the target is right, %s\n"+moved+"\n"+
			"if that of this repository is right, ship to a new prefix or directory: this target holds only one",
			fault.Run("log", "-r", s.where), right)
	}
	if err != nil && isOther(v) && v.Rule != history.Unreadable {
		err = s.orEmptiedRepository(ctx, err)
	}
	if err == nil && v.Rule == history.HandedOver {
		s.Log.Info(v.Text(), "target", s.where)
	}
	return true, err
}

// away is auditstate.Used.Away for this shipment.
func (s *shipment) away(ctx context.Context, v history.Verdict) error {
	if s.data == "" {
		return nil
	}
	return auditstate.Used{Data: s.data}.Away(ctx, v, s.Repository, s.from.Line().At, s.log)
}

// refuseReversed explains a conflict of a shipment from a target back to the master's repository. The verdict's advice
// takes the source for that repository, and would quarantine the wrong copy. It returns nil for any other shipment.
func (s *shipment) refuseReversed(ctx context.Context, v history.Verdict) error {
	if v.Rule != history.WentBack && v.Rule != history.TwoHistories {
		return nil
	}
	if note, _ := hints.ReadSource(ctx, s.Repository); note.Repository != s.target.String() {
		return nil
	}

	repo, target := s.target.String(), s.Repository
	head := s.from.Line().At
	if there, err := s.log.Read(ctx, head.Name); err == nil && there.Ref() == head {
		return fault.New(fault.Diverged, "%s is the master's repository, and has later backups than its target %s",
			repo, target).Keeping("nothing was written there").
			Remedy("swap -r and --target: %s", fault.Run("ship", "-r", s.where, "--target", target))
	}
	return fault.New(fault.Diverged, "%s is the master's repository, and holds another history than its target %s",
		repo, target).Because(s.fork(ctx)).Keeping("nothing was written there").
		Remedy("if only the repository went back, refill it from the target, which quarantines its contents: %s\n"+
			"otherwise a shipment in the usual direction shows the choices: %s",
			fault.Run("ship", "-r", target, "--all", "--anew", "--target", repo),
			fault.Run("ship", "-r", repo, "--target", target))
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

// orEmptiedRepository adds the likely cause to the refusal of another history.
func (s *shipment) orEmptiedRepository(ctx context.Context, refusal error) error {
	if !auditstate.OfOwn(s.Repository).WasEmptied(ctx) {
		return refusal
	}
	return fault.New(nil, "").Because(refusal).Remedy("the repository was emptied; if a backup without targets has "+
		"run since, move its files aside, and continue the history of the target: %s\n%s",
		fault.Run("backup", "--target", "TARGET"), fault.NextStep(refusal))
}
