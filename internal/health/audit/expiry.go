package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/health/holds"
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
// It reads those that c needs too, and returns a holds.Objection for each reason why some must not go yet, joined.
func (s Site) Outlive(ctx context.Context, c Copy, e Expiry) (objections error) {
	r := s.newRun(ctx, c, auditstate.Present)
	if r.hasAllSizes(ctx, e) {
		return nil
	}
	if point := r.of.MissingMount(ctx); point != "" && e.IsRetained { // what the path shows is on another disk
		why := fault.New(nil, "%s is not mounted", r.Place).
			Remedy("mount %s, then on the master: %s", fault.Quote(point), fault.Run("ship"))
		return r.lagsAt(r.of.UnmountedAt(ctx), why)
	}
	defer r.reportHealing(ctx)
	last, err := r.readExpiring(ctx, e)
	var lost error
	if err == nil {
		r.recordDamage(ctx)
		lost, err = r.objectToLoss(ctx, last, e)
	}
	if err != nil {
		return r.objectUnexamined(ctx, e, err)
	}

	var head history.Name
	if last.Catalog != nil {
		head = last.Past.Head.Name
	}
	if !e.IsRetained || last.Catalog != nil && head.Compare(e.Last) >= 0 {
		return lost
	}
	lags := fault.New(nil, "%s has not received them yet", r.Place).Remedy("on the master: %s", fault.Run("ship"))
	return errors.Join(lost, r.lagsAt(head, lags))
}

// objectUnexamined returns the objections of a copy whose examination has failed.
func (r *run) objectUnexamined(ctx context.Context, e Expiry, failure error) error {
	why := fault.New(nil, "%s cannot be examined: %s", r.Place, fault.Line(failure)).
		Remedy("correct that, then on the master: %s", fault.Run("ship"))
	var all []error
	if len(r.doubts) > 0 {
		all = append(all, r.needs(nil, why))
	}
	if e.IsRetained {
		var head history.Name // a copy that answers, and is empty or unreadable, is not known to have anything
		if errors.Is(failure, fault.Unreachable) {
			head = hints.OfTarget(ctx, r.Repository, r.Place.String()).Log.Head.Name
		}
		all = append(all, r.lagsAt(head, why))
	}
	if all == nil {
		r.Log.Info("a copy was not examined before a prune", "repository", r.Place, "err", failure)
	}
	return errors.Join(all...)
}

// lagsAt returns the objection of a copy that is known to have the entries up to head.
func (r *run) lagsAt(head history.Name, why error) error {
	return &holds.Objection{Err: why,
		Cause: holds.Cause{Kind: holds.Lag, Reason: holds.AnotherCopy, Subject: r.Place.String(), Has: head}}
}

// needs returns the objection of a copy that has lost some files, or with nil any of those that exist now.
func (r *run) needs(files []string, why error) error {
	return &holds.Objection{Err: why, Cause: holds.Cause{Kind: holds.Copy, Reason: holds.AnotherCopy,
		Subject: r.Place.String(), Found: r.now, Files: files}}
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

// objectToLoss returns the objection for the files that the copy is missing, that go, and that are good there; or nil.
// So two damaged copies wait for each other only while a repair can help.
func (r *run) objectToLoss(ctx context.Context, s *survey, e Expiry) (objection, _ error) {
	if r.damage() == nil {
		return nil, nil
	}
	isOfLog := func(p repository.Problem) bool { return p.File == history.Dir || isEntry(p.File) }
	if r.obstacle != nil && slices.ContainsFunc(s.problems, isOfLog) { // its log does not show what it needs
		return r.needs(nil, r.damage()), nil
	}

	var files []string
	for _, was := range s.vanished {
		files = append(files, was.Last.Path())
	}
	for f := range s.stops(ctx, "") {
		if f.err != nil {
			return nil, f.err
		}
		if r.verdicts[f.Name] == nil || !e.Goes(f.Name) {
			continue
		}
		if err := r.checkDonor(ctx, e.From, f.File); !heal.IsLost(err) || errors.Is(err, layers.ErrFrozen) {
			r.hinder(err)
			files = append(files, f.Name)
		}
	}
	if files == nil {
		return nil, nil
	}
	return r.needs(files, r.damage()), nil
}

// recordDamage updates the findings with the files that were read.
func (r *run) recordDamage(ctx context.Context) {
	r.findings = finding.Open(ctx, "", r.Place)
	r.depth = auditstate.Intact
	if _, isKnown := r.findings.Get(finding.DamagedRepository); !isKnown && r.damage() != nil {
		r.Log.Warn("a copy is damaged", "repository", r.Place, "err", r.damage(), "next", fault.NextStep(r.damage()))
	}
	if err := r.recordFindings(ctx); err != nil {
		r.Log.Warn("cannot record a finding, so check does not report it", "err", err)
	}
}
