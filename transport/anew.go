package transport

import (
	"context"
	"errors"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// isOther reports whether a target holds another history, or one that cannot be understood. A target where another
// host was promoted, that cannot be reached, or that has a later format, does not.
func isOther(v history.Verdict) bool {
	switch v.Rule {
	case history.TwoHistories, history.WentBack, history.Outdated, history.Foreign, history.Incomparable:
		return true
	case history.Unreadable:
		return !errors.Is(v.Err, fault.LaterFormat) &&
			(errors.Is(v.Err, fault.Corrupt) || errors.Is(v.Err, fault.Diverged))
	}
	return false
}

// checkEmpty refuses a target without a log that holds increments which this repository does not have. With Anew they
// are renamed to quarantine. One that has never had backups is made private.
func (s *shipment) checkEmpty(ctx context.Context) error {
	entries, err := s.target.List(ctx, "")
	if err != nil {
		return err
	}
	s.isNew = len(entries) == 0
	err = repository.CheckUnlogged(ctx, s.Repository, s.where, entries)
	if s.Anew && errors.Is(err, fault.Diverged) {
		return s.beginAnew(ctx)
	}
	if err != nil || s.isBegunAnew || repository.HasIncrement(entries) {
		return err
	}
	return beginPrivately(ctx, s)
}

// beginAnew sets the history of the target aside. After a crash it is refused as before, and the next run with Anew
// continues: see repository.SetAside.
func (s *shipment) beginAnew(ctx context.Context) error {
	if err := s.checkAnew(); err != nil {
		return err
	}
	if err := repository.RefuseLater(ctx, s.target, history.Name{}); err != nil {
		return err
	}
	if err := backend.ProveExclusive(ctx, s.target); err != nil {
		return err
	}
	s.Anew = false
	s.isBegunAnew = true
	s.before = history.Ref{}
	s.hint.Log = history.Hint{}
	s.hint.EarlierBlobs = ""
	s.names.forget(&s.hint)

	dir, err := repository.SetAside(ctx, s.target)
	if err != nil {
		return err
	}
	s.log = repository.OpenLog(s.target)
	s.Log.Warn("starting a new history in the target; its previous history is in quarantine", "target", s.where,
		"directory", dir)
	return nil
}

// checkAnew refuses a target that can hold only one history.
func (s *shipment) checkAnew() error {
	if backend.AbilitiesOf(s.target).Has(backend.IsEncrypted) { // the files of the old history would stay authentic
		return orNewTarget(fault.New(errors.ErrUnsupported, "an encrypted target cannot start a new history").
			Keeping("its files are unchanged"))
	}
	return s.route().checkQuarantine()
}

// orNewTarget gives the error of a target that is missing an ability its next step.
func orNewTarget(err error) error {
	if errors.Is(err, errors.ErrUnsupported) {
		return fault.New(nil, "").Because(err).Remedy("ship to a new, empty target instead")
	}
	return err
}
