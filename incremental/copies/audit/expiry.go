package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// Expiry is what a prune is about to remove from one copy.
type Expiry struct {
	From backend.Source
	Goes func(name string) bool
	Last history.Name // the newest entry that goes
	// IsRetained: the policy of the other copy retains more. Then all is read there, and a failure is an objection.
	IsRetained bool
	// IsOfShipment: the prune follows a shipment to the other copy. Without a policy, that copy then retains all
	// chains.
	IsOfShipment bool
}

// The limits for a copy that is not known to retain more. Tests change them.
var (
	expiryTime     = 2 * time.Minute
	expiryDownload = int64(1 << 30)
)

// Outlive prepares a copy for the removal of files from another one, which is the last chance to heal it from there.
// It reads those that c needs too, and returns a holds.Objection for each reason why some must not go yet, joined.
func (s Site) Outlive(ctx context.Context, c Copy, e Expiry) (objections error) {
	sc := s.newScope(ctx, c, auditstate.Present)
	x := &expiryCheck{scope: sc, settler: newSettler(sc, &donorPool{scope: sc}), record: sc.of.Read(ctx, sc.depth)}
	if x.hasAllSizes(ctx, e) {
		return nil
	}
	if point := x.of.MissingMount(ctx); point != "" && e.IsRetained { // what the path shows is on another disk
		why := fault.New(nil, "%s is not mounted", x.Place).
			Remedy("mount %s, then on the master: %s", fault.Quote(point), fault.Run("ship"))
		return x.lags(ctx, e, unmountedStock(ctx, x.of), why)
	}
	defer x.settler.restorer.reportHealing(ctx)
	last, err := x.readExpiring(ctx, e)
	var lost error
	if err == nil {
		x.recordDamage(ctx)
		lost, err = x.objectToLoss(ctx, last, e)
	}
	if err != nil {
		return x.objectUnexamined(ctx, e, err)
	}

	var stock placement.Copy
	if last.Catalog != nil {
		stock = x.stock(ctx, last.Catalog, nil)
		stock.Chains = append(stock.Chains, auditstate.ChainsOf(last.vanished)...) // lost has those
	}
	var why error // the audit is about to fill a gap, so that needs no warning
	if last.Catalog == nil || last.Past.Head.Compare(e.Last) < 0 || x.record.Gap.Problem != "" || !e.IsOfShipment {
		why = fault.New(nil, "%s has not received them yet", x.Place).Remedy("on the master: %s", fault.Run("ship"))
	}
	return errors.Join(lost, x.lags(ctx, e, stock, why))
}

// Await is Outlive for a copy that has failed to answer. It holds the chains that the copy is not known to have.
func (s Site) Await(ctx context.Context, c Copy, e Expiry, failure error) (objections error) {
	return s.newScope(ctx, c, auditstate.Present).awaits(ctx, e, failure)
}

// awaits takes the chains of a copy that is away from the records. One that is there, and is empty or unreadable, is
// not known to have any.
func (sc *scope) awaits(ctx context.Context, e Expiry, failure error) error {
	var stock placement.Copy
	if sc.isAway(ctx, failure) {
		stock = sc.recordedStock(ctx)
	}
	return sc.lags(ctx, e, stock, sc.unexamined(failure))
}

// isAway reports whether a copy has failed because it is down, or its disk is not there: its path does not exist, or
// nothing is mounted where the last shipment found it. A bucket that does not exist is lost.
func (sc *scope) isAway(ctx context.Context, failure error) bool {
	switch {
	case errors.Is(failure, fault.Unreachable):
		return true
	case backend.AbilitiesOf(sc.Place).Has(backend.StoresObjects):
		return false
	case errors.Is(failure, fault.Absent):
		return true
	}
	now := auditstate.MountOf(ctx, sc.Place)
	return now.Missing(hints.OfTarget(ctx, sc.Repository, sc.of.Copy).Disk.Mount) != ""
}

func (sc *scope) unexamined(failure error) error {
	return fault.New(nil, "%s cannot be examined: %s", sc.Place, fault.Line(failure)).
		Remedy("correct that, then on the master: %s", fault.Run("ship"))
}

// expiryCheck examines and heals a copy before a prune of another one, and makes its objections.
type expiryCheck struct {
	*scope
	settler *settler
	record  auditstate.Record // of the daily rounds; it is not stored
}

// objectUnexamined returns the objections of a copy whose examination has failed.
func (x *expiryCheck) objectUnexamined(ctx context.Context, e Expiry, failure error) error {
	objections := x.awaits(ctx, e, failure)
	if len(x.settler.examiner.doubts) > 0 {
		objections = errors.Join(x.needs(nil, x.unexamined(failure)), objections)
	}
	if objections == nil {
		x.Log.Info("a copy was not examined before a prune", "repository", x.Place, "err", failure)
	}
	return objections
}

// needs returns the objection of a copy that has lost some files, or with nil any of those that exist now.
func (x *expiryCheck) needs(files []string, why error) error {
	return &holds.Objection{Err: why, Cause: holds.Cause{Kind: holds.Copy, Reason: holds.AnotherCopy,
		Subject: x.Place.String(), Found: x.now, Files: files}}
}

// readExpiring judges and heals the files that go, and returns the last survey.
func (x *expiryCheck) readExpiring(ctx context.Context, e Expiry) (*survey, error) {
	if err := x.mustBeMounted(ctx); err != nil {
		return nil, err
	}
	s, err := x.settler.settle(ctx)
	if err != nil {
		return nil, err
	}
	ex, reading := x.settler.examiner, ctx
	if !e.IsRetained {
		limited, cancel := clock.Within(ctx, expiryTime)
		defer cancel()
		reading = limited
	}
	affordable := func(yield func(stop) bool) {
		left := expiryDownload
		for f := range s.stops(ctx, "") {
			cost := max(ex.download(s, f.File), requestBytes)
			if f.err == nil && (!e.Goes(f.Name) || cost > left && !e.IsRetained && x.Dir == "") {
				continue
			}
			if left -= cost; !yield(f) {
				return
			}
		}
	}
	known := len(ex.doubts)
	unread := ex.checkEach(reading, affordable, func(stop) {})
	if len(ex.doubts) > known {
		s, err = x.settler.settle(ctx)
	}
	if reading.Err() != nil {
		unread = ctx.Err()
	}
	return s, cmp.Or(err, unread)
}

// objectToLoss returns the objection for the files that the copy is missing, that go, and that are good there; or nil.
// So two damaged copies wait for each other only while a repair can help.
func (x *expiryCheck) objectToLoss(ctx context.Context, s *survey, e Expiry) (objection, _ error) {
	if x.settler.damage() == nil {
		return nil, nil
	}
	r := x.settler.restorer
	isOfLog := func(p repository.Problem) bool { return p.File == history.Dir || isEntry(p.File) }
	if r.obstacle != nil && slices.ContainsFunc(s.problems, isOfLog) { // its log does not show what it needs
		return x.needs(nil, x.settler.damage()), nil
	}

	var files []string
	for _, was := range s.vanished {
		files = append(files, was.Last.Path())
	}
	for f := range s.stops(ctx, "") {
		if f.err != nil {
			return nil, f.err
		}
		if x.settler.examiner.verdicts[f.Name] == nil || !e.Goes(f.Name) {
			continue
		}
		if err := x.checkDonor(ctx, e.From, f.File); !heal.IsLost(err) || errors.Is(err, backend.ErrFrozen) {
			r.hinder(err)
			files = append(files, f.Name)
		}
	}
	if files == nil {
		return nil, nil
	}
	return x.needs(files, x.settler.damage()), nil
}

// checkDonor returns nil if another copy has a lost file. For one that is put off the size must do, or each prune
// would download it.
func (x *expiryCheck) checkDonor(ctx context.Context, src backend.Source, f heal.File) error {
	if !x.settler.assess().isPutOff(f.Name) {
		return f.Check(ctx, src)
	}
	_, err := f.CostFrom(ctx, src)
	return err
}

// recordDamage updates the findings with the files that were read.
func (x *expiryCheck) recordDamage(ctx context.Context) {
	hashed := *x.scope // the files were compared with their hashes
	hashed.depth = auditstate.Intact
	rp := reporter{scope: &hashed, findings: finding.Open(ctx, "", x.Place), record: &x.record}
	rp.found = x.settler.assess()
	rp.damage = rp.found.damage()

	if _, isKnown := rp.findings.Get(finding.DamagedRepository); !isKnown && rp.damage != nil {
		x.Log.Warn("a copy is damaged", "repository", x.Place, "err", rp.damage, "next", fault.NextStep(rp.damage))
	}
	if err := rp.recordFindings(ctx); err != nil {
		x.Log.Warn("cannot record a finding, so check does not report it", "err", err)
	}
}
