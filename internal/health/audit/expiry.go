package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/sys/clock"
)

// Expiry is what a prune is about to remove from one copy.
type Expiry struct {
	From backend.Source
	Goes func(name string) bool
	Last history.Name // the newest entry that goes
	// IsRetained: the policy of the other copy retains more. Then all is read there, and a failure is an objection.
	IsRetained bool
}

// The limits for a copy that is not known to retain more. Tests change them.
var (
	expiryTime     = 2 * time.Minute
	expiryDownload = int64(1 << 30)
)

// Outlive prepares a copy for the removal of files from another one, which is the last chance to heal it from there.
// It reads those that c needs too, and returns why they must not go yet, or nil.
func (s Site) Outlive(ctx context.Context, c Copy, e Expiry) (objection error) {
	r := s.newRun(ctx, c, auditstate.Present)
	if r.hasAllSizes(ctx, e) {
		return nil
	}
	defer r.reportHealing(ctx)
	last, err := r.readExpiring(ctx, e)
	isNeeded := false
	if err == nil {
		r.recordDamage(ctx)
		isNeeded, err = r.needsAny(ctx, last, e)
	}
	ship := fault.Run("ship")
	switch {
	case isNeeded:
		return r.damage()
	case err != nil && (e.IsRetained || len(r.doubts) > 0):
		return fault.New(nil, "%s cannot be examined: %s", r.Place, fault.Line(err)).
			Remedy("correct that, then on the master: %s", ship)
	case err != nil:
		r.Log.Info("a copy was not examined before a prune", "repository", r.Place, "err", err)
	case e.IsRetained && (last.Catalog == nil || last.Past.Head.Compare(e.Last) < 0):
		return fault.New(nil, "%s has not received them yet", r.Place).Remedy("on the master: %s", ship)
	}
	return nil
}

// readExpiring judges and heals the files that go, and returns the last survey.
func (r *run) readExpiring(ctx context.Context, e Expiry) (*survey, error) {
	if err := r.mustBeMounted(ctx); err != nil {
		return nil, err
	}
	s, err := r.settle(ctx)
	if err != nil {
		return nil, err
	}
	reading := ctx
	if !e.IsRetained {
		limited, cancel := clock.Within(ctx, expiryTime)
		defer cancel()
		reading = limited
	}
	affordable := func(yield func(stop) bool) {
		left := expiryDownload
		for f := range s.stops(ctx, "") {
			cost := max(r.download(s, f.File), requestBytes)
			if f.err == nil && (!e.Goes(f.Name) || cost > left && !e.IsRetained && r.Dir == "") {
				continue
			}
			if left -= cost; !yield(f) {
				return
			}
		}
	}
	known := len(r.doubts)
	unread := r.checkEach(reading, affordable, func(stop) {})
	if len(r.doubts) > known {
		s, err = r.settle(ctx)
	}
	if reading.Err() != nil {
		unread = ctx.Err()
	}
	return s, cmp.Or(err, unread)
}

// needsAny reports whether the copy lacks a file that goes, and that is good there. So two damaged copies wait for
// each other only while a repair can help.
func (r *run) needsAny(ctx context.Context, s *survey, e Expiry) (bool, error) {
	if r.damage() == nil {
		return false, nil
	}
	isOfLog := func(p repository.Problem) bool { return p.File == history.Dir || isEntry(p.File) }
	if r.vanished != nil || r.obstacle != nil && slices.ContainsFunc(s.problems, isOfLog) {
		return true, nil // its log does not show what it needs
	}
	for f := range s.stops(ctx, "") {
		if f.err != nil {
			return false, f.err
		}
		if r.verdicts[f.Name] != nil && e.Goes(f.Name) {
			if err := f.Check(ctx, e.From); !heal.IsLost(err) || errors.Is(err, layers.ErrFrozen) {
				r.hinder(err)
				return true, nil
			}
		}
	}
	return false, nil
}

// recordDamage updates the findings with the files that were read.
func (r *run) recordDamage(ctx context.Context) {
	r.findings, r.depth = finding.Open(ctx, "", r.Place), auditstate.Intact
	if _, isKnown := r.findings.Get(finding.DamagedRepository); !isKnown && r.damage() != nil {
		r.Log.Warn("a copy is damaged", "repository", r.Place, "err", r.damage(), "next", fault.NextStep(r.damage()))
	}
	if err := r.recordFindings(ctx); err != nil {
		r.Log.Warn("cannot record a finding, so check does not report it", "err", err)
	}
}
