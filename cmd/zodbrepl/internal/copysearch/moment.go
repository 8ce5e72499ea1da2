package copysearch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// WithMoment calls do with the moment that a value of --at names, and with a repository that has it: that of the
// command, or else another copy. do may be called again after an error that leaves its output unchanged.
func WithMoment(ctx context.Context, c *app.Common, at string, out *ui.Console,
	do func(source backend.Place, at catalog.Moment) error) error {
	v, err := c.ReadMoment(ctx, at, out)
	if err != nil {
		return err
	}
	return WithValue(ctx, c, v, out, do)
}

// WithValue is WithMoment for a value that is already parsed.
func WithValue(ctx context.Context, c *app.Common, v moment.Value, out *ui.Console,
	do func(source backend.Place, at catalog.Moment) error) error {
	return WithValueAndData(ctx, c, v, "", out, do)
}

// WithValueAndData is WithValue for a caller that also reads a Data.fs, which may have a tid that is not backed up.
func WithValueAndData(ctx context.Context, c *app.Common, v moment.Value, data string, out *ui.Console,
	do func(source backend.Place, at catalog.Moment) error) error {
	s, err := newSearch(ctx, c, out.Logger())
	if err != nil {
		return err
	}
	defer s.own.Close()
	s.do = requiringTransaction(ctx, data, do)
	if v.Latest && !v.Before {
		return s.newest(ctx, s.read)
	}
	switch {
	case v.Latest:
		err = s.newest(ctx, func(ctx context.Context, source backend.Place, _ catalog.Moment) (err error) {
			v.TID, err = restore.LastWork(ctx, source)
			return err
		})
		c.ExactAt = moment.Value{TID: v.TID, Before: true}.String()
	case v.Name != "":
		v.TID, err = s.findName(ctx, "--at", v.Name)
	}
	if err != nil {
		c.ExactAt = ""
		return err
	}
	at := catalog.MomentOf(v)
	// A tid or a name needs a copy that has the transaction. A tid may also be outside the history.
	if v.Name != "" || v.TID != 0 && !v.Latest {
		err := s.run(ctx, at, v.TID)
		if v.Name != "" || s.isChosen || !isMissing(err) {
			return err
		}
		if isFound, err := s.inBranch(ctx, at, v.TID); isFound {
			return err
		}
		return s.withoutTransaction(ctx, v, data, err)
	}
	return s.run(ctx, at, 0)
}

// isMissing reports whether another copy may help with an error.
func isMissing(err error) bool { return errors.Is(err, catalog.ErrMomentMissing) }

// reader is the work of a command on the copy that was chosen.
type reader func(context.Context, backend.Place, catalog.Moment) error

// newest calls do with the copy that has the newest recovery point. The repository of a former master ends at the
// failover. A repository that was given with -r is the only one that counts.
func (s *search) newest(ctx context.Context, do reader) (failure error) {
	if s.IsRepositoryTyped || s.copies == nil {
		return do(ctx, s.own, catalog.Moment{})
	}
	if s.ahead(ctx) == nil {
		s.warnOfUnknown()
		if failure = do(ctx, s.own, catalog.Moment{}); !isMissing(failure) {
			return failure
		}
	}
	own, err := catalog.Locate(ctx, s.own, catalog.Moment{})
	best := s.best(ctx, catalog.Candidate{Location: own, Err: err}, catalog.Moment{}, 0)
	if best != nil && ctx.Err() == nil {
		return s.use(ctx, best, own, err, catalog.Moment{}, do)
	}
	if failure == nil {
		s.warnOfUnknown()
		failure = do(ctx, s.own, catalog.Moment{})
	}
	if !isMissing(failure) {
		return failure
	}
	return s.explain(failure)
}

// CopyAhead returns another copy whose log continues after the log of the repository own, or nil.
func CopyAhead(ctx context.Context, c *app.Common, own backend.Place, log *slog.Logger) *OtherCopy {
	return searchBeside(ctx, c, own, log).ahead(ctx)
}

// ahead returns another copy whose log goes on after that of the repository, or nil. That takes a few reads of each
// copy that is up to date.
func (s *search) ahead(ctx context.Context) (ahead *OtherCopy) {
	own := repository.ReadLog(s.own).Sight(ctx, history.Line{}, hints.ReadOwn(ctx, s.own).Log).Hint()
	for _, c := range s.copies {
		_ = s.ask(ctx, c, func(p backend.Place) error { // c.unknown has the error
			other := repository.ReadLog(p).Sight(ctx, history.Line{}, own)
			head := other.Hint().Head
			if head.Compare(own.Head.Name) > 0 && (ahead == nil || head.Epoch > ahead.Epoch) {
				ahead, c.Epoch = c, head.Epoch
			}
			return other.Err
		})
	}
	return ahead
}

// run calls do with the first repository that has a moment, and the transaction with a tid unless that is 0.
func (s *search) run(ctx context.Context, at catalog.Moment, tid filestorage.TID) error {
	at.Exact = tid == at.TID
	if s.copies == nil && (tid == 0 || at.Exact) {
		return s.read(ctx, s.own, at)
	}
	own, failure := locate(ctx, s.own, at, tid)
	if failure == nil && own.Inferred {
		if c, reason := s.beforeRollback(ctx, own); c != nil {
			return s.use(ctx, c, own, reason, at, s.read)
		}
		s.warnOfUnknown()
	}
	tried := false
	switch {
	case isMissing(failure) || fault.ExitCode(failure) == 1: // or the repository cannot be read
		own.Entry = history.Name{}
	case failure != nil || !own.Ends || tid != 0:
		if failure, tried = s.read(ctx, s.own, at), true; !isMissing(failure) {
			return failure
		}
	}
	best := s.best(ctx, catalog.Candidate{Location: own, Err: failure}, at, tid)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case best != nil:
		return s.use(ctx, best, own, failure, at, s.read)
	case failure == nil:
		s.warnOfUnknown()
		return s.read(ctx, s.own, at)
	case !tried && tid == 0: // it fails as Locate did, but with its warnings
		failure = s.read(ctx, s.own, at)
	}
	return s.explain(failure)
}

// locate finds a moment, in a repository that also has the transaction with a tid unless that is 0.
func locate(ctx context.Context, src backend.Source, at catalog.Moment, tid filestorage.TID) (
	catalog.Location, error) {
	l, err := catalog.Locate(ctx, src, at)
	if err == nil && tid != 0 && tid != at.TID {
		err = catalog.RequireTransaction(ctx, src, tid)
		l.Ends = false
	}
	return l, err
}

// best returns the copy to use instead of the repository, or nil.
func (s *search) best(ctx context.Context, own catalog.Candidate, at catalog.Moment,
	tid filestorage.TID) (best *OtherCopy) {
	s.notes, s.steps = nil, nil
	for _, c := range s.copies {
		var sealed error
		isBehind := false
		c.Err = s.ask(ctx, c, func(p backend.Place) (err error) {
			sealed = backend.RequireUnsealed(p)
			c.Location, err = locate(ctx, p, at, tid)
			isBehind = endsTooEarly(ctx, p, err, own, tid)
			if isBehind {
				return nil
			}
			return err
		})
		switch verdict := catalog.Weigh(own, c.Candidate); {
		case c.unknown != nil, isBehind, verdict == catalog.NoBetter:
		case verdict == catalog.Foreign:
			s.notes = append(s.notes, fmt.Sprintf("%s has the history of another database", c))
		case verdict == catalog.Lacks:
			s.notes = append(s.notes, fmt.Sprintf("%s does not have that recovery point either", c))
		case verdict == catalog.Unrelated:
			s.doubt(c, own.Err == nil)
		case verdict == catalog.EndsBefore:
			ends := "the backups in %s end before it, with transaction %s (%s)"
			if at.TID == 0 {
				ends = "%s has backups up to transaction %s (%s), which may not be the newest"
			}
			s.notes = append(s.notes, fmt.Sprintf(ends, c, c.Upto, ui.TIDTimeText(c.Upto)))
			next := fault.Stepf("for the newest recovery point of that copy, give -r %s --at %s",
				fault.Quote(c.Argument()), c.Upto)
			if s.Storage != "" { // a target does not select its database
				next = fault.Stepf("%s --storage %s", next, s.Storage)
			}
			s.steps = append(s.steps, next)
		case sealed != nil:
			c.unknown = sealed
		case best == nil || catalog.Compare(c.Location, best.Location) > 0:
			if best = c; catalog.IsFinal(own.Location, c.Location) {
				return best
			}
		}
	}
	return best
}

// endsTooEarly reports whether a copy is of no use, after locate has failed at a journal that stays encrypted.
// The key shows where the log and the journal end: not after the repository own, or else before the transaction tid.
func endsTooEarly(ctx context.Context, src backend.Source, failure error, own catalog.Candidate,
	tid filestorage.TID) bool {
	journal, isSealed := errors.AsType[*backend.SealedError](failure)
	if !isSealed {
		return false
	}
	logged, err := catalog.Locate(ctx, src, catalog.Moment{})
	if err != nil {
		return false
	}

	last := max(logged.Upto, journal.Last)
	if own.Err == nil {
		return last <= own.Upto
	}
	return last < tid
}

// beforeRollback returns a copy which shows that Data.fs was replaced after an inferred moment, and the reason to use
// it; or nil.
func (s *search) beforeRollback(ctx context.Context, own catalog.Location) (*OtherCopy, error) {
	for _, c := range s.copies {
		var lost filestorage.TID
		_ = s.ask(ctx, c, func(p backend.Place) (err error) { // c.unknown has the error
			lost, err = own.Lost(ctx, p)
			return err
		})
		if lost != 0 {
			return c, fault.New(catalog.ErrMomentMissing, "Data.fs was replaced since, and the chain with "+
				"transaction %s was pruned", lost)
		}
	}
	return nil, nil
}

// doubt reports a copy that is not used because it may be of another database. ownEnds: the command succeeds.
func (s *search) doubt(c *OtherCopy, ownEnds bool) {
	next := fault.Stepf("if that copy is of the same database, give -r %s", fault.Quote(c.Argument()))
	s.notes = append(s.notes, fmt.Sprintf("it is not known whether %s has the history of the same database", c))
	s.steps = append(s.steps, next)
	if ownEnds {
		s.log.Warn("a copy with later transactions is not used: it may be of another database", "repository", s.own,
			"target", c, "next", next)
	}
}

// use calls do with another copy. failure is the error of the repository; nil: its backups end before the moment.
func (s *search) use(ctx context.Context, c *OtherCopy, own catalog.Location, failure error, at catalog.Moment,
	do reader) error {
	place, err := s.Open(c.where.String(), s.log)
	if err != nil {
		return err
	}
	defer place.Close()
	if failure == nil {
		failure = fault.New(catalog.ErrMomentMissing, "its backups end with transaction %s (%s)", own.Upto,
			ui.TIDTimeText(own.Upto))
	}
	catalog.WarnOfReplacement(s.log, s.own, c, failure)
	if own.Abandons(c.Location) {
		s.log.Warn("that copy is of a former master: the recovery point may have transactions that were lost in the "+
			"failover", "target", c)
	}
	if c.Ends {
		s.warnOfUnknown()
	}
	err = do(ctx, place, at)
	s.isChosen = !isMissing(err)
	return err
}
