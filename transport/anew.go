package transport

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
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
// are renamed to quarantine.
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
	return err
}

// beginAnew renames all that the target holds of a history to a directory of its own there, quarantine-<time>, which
// is a repository then, without blobs. The newest entry goes last. Hints go, too: the host of that repository would
// take the new history for another one, and refuse to continue it. So a crash leaves, at the point:
//
//	in quarantine   behind each file: a log that ends as before, and is refused as before; the next run with Anew
//	                continues, with another directory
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

	dir, err := s.quarantineDir(ctx)
	if err != nil {
		return err
	}
	for _, from := range repository.HistoryDirs() {
		entries, err := s.target.List(ctx, from)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			name := e.Name()
			if from == "" && !repository.IsOfIncrement(name) || strings.HasSuffix(name, durable.TempSuffix) {
				continue
			}
			name = path.Join(from, name)
			err := s.target.Rename(ctx, name, path.Join(dir, name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			crashpoint.At(ctx, "in quarantine")
		}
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

// quarantineDir returns the name of a directory that the target does not have.
func (s *shipment) quarantineDir(ctx context.Context) (string, error) {
	for now := time.Now(); ; now = now.Add(time.Second) {
		dir := repository.QuarantineDir(now)
		if _, err := s.target.List(ctx, dir); err != nil {
			if errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
			return dir, err
		}
	}
}
