package audit

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/backfill"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// Filling is a reason to compare the chains of a copy with those that it should have. A turn returns one when it has
// begun a round, or when a gap is to be tried again.
type Filling struct {
	stock *placement.Copy // as the round has found it; nil: the record of the gap decides
	// Donors replaces the copies of the site as the sources; nil: it does not.
	Donors func() []backend.Place
}

// HasChains reports whether the turn has listed the chains of the copy.
func (f Filling) HasChains() bool { return f.stock != nil }

// Fill sends a copy the retained chains that it misses, the newest first, and records those that are left for check.
// It takes no lock that a backup or shipment needs for longer than one rename. Without a gap it reads only this host's
// files, so it comes after the turns of all copies, which bring the records up to date.
//
// A crash leaves what package backfill describes, and at the point:
//
//	"gap noted"   the record of the gap, which a turn tries again after an hour
func (s Site) Fill(ctx context.Context, c Copy, f Filling) {
	if c.Policies == nil || c.Err != nil || !s.MayWrite {
		return
	}
	fl := filler{scope: s.newScope(ctx, c, auditstate.Present), policy: c.Policies().OfShip}
	if fl.of.MissingMount(ctx) != "" { // they must not fill the disk below
		return
	}
	recorded := fl.of.Read(ctx, fl.depth).Gap
	gap := recorded
	if f.stock != nil {
		gap = fl.findGap(ctx, *f.stock, recorded)
		fl.noteRefilling(ctx, *f.stock)
		fl.noteGivenUp(ctx, *f.stock)
	}

	if gap.Exists() {
		gap.Retry = fl.now.Add(Retry)
		fl.note(ctx, gap)
		crashpoint.At(ctx, "gap noted")
		gap = fl.send(ctx, gap, f)
		fl.endLosses(ctx)
	} else if !recorded.Exists() {
		return
	}

	fl.note(ctx, gap)
	if gap.Problem != "" && recorded.Problem == "" {
		next := triage.Gap(c.Place.String(), gap.NeedsKey, gap.NeedsSpace).Next
		fl.Log.Warn("a copy is missing retained chains, and they cannot be sent", "repository", c.Place,
			"err", gap.Problem, "next", next)
	}
}

// filler closes the gaps of one copy.
type filler struct {
	*scope
	policy placement.Policy
	missed []history.Name // the chains of the last findGap, by the records
}

func (fl *filler) note(ctx context.Context, gap auditstate.Gap) {
	if err := fl.of.SetGap(ctx, gap); err != nil && ctx.Err() == nil {
		fl.Log.Warn("cannot record which chains a copy is missing, so check does not show that",
			"repository", fl.Place, "err", err)
	}
}

// findGap compares a copy with the records of the others. It keeps what recorded says of an earlier attempt.
func (fl *filler) findGap(ctx context.Context, stock placement.Copy, recorded auditstate.Gap) auditstate.Gap {
	if len(stock.Chains) == 0 {
		return recorded
	}
	newest := stock.Chains[0].Full
	for _, c := range stock.Chains {
		newest = slices.MaxFunc([]history.Name{newest, c.Full}, history.Name.Compare)
	}

	stock.Policy = fl.policy
	stock.From = fl.of.OwedFrom(ctx, fl.policy != nil)
	named := fl.namedAndAbsent(ctx, stock)
	if !stock.MayHaveGap() && len(named) == 0 {
		return auditstate.Gap{}
	}

	var missed []history.Name
	for _, v := range placement.Decide(stock, fl.records().Known(ctx)) {
		isOwed := v.IsMissed() || v.Presence == placement.GivenUp && named[v.Stamp] != "" &&
			fl.hasName(ctx, named[v.Stamp])
		// The newest chain is left to the shipments.
		if isOwed && v.Full != (history.Name{}) && v.Full.Compare(newest) < 0 {
			missed = append(missed, v.Full)
		}
	}
	fl.missed = missed
	if len(missed) == 0 {
		return auditstate.Gap{}
	}

	gap := recorded
	gap.Since = cmp.Or(recorded.Since, fl.now)
	gap.From = missed[0]
	gap.Count = len(missed)
	return gap
}

// namedAndAbsent returns the id of a name for each named chain that the copy does not have, if it has given up any. A
// prune removes such a chain only while the file of its name is lost, and no other copy can be asked.
func (fl *filler) namedAndAbsent(ctx context.Context, stock placement.Copy) map[repository.Stamp]string {
	if len(stock.GivenUp) == 0 {
		return nil
	}
	ids := map[repository.Stamp]string{}
	names, _ := repository.ReadNames(ctx, fl.Repository) // its audit reports the error
	for _, m := range names {
		ids[m.Chain] = m.ID
	}
	for _, c := range stock.Chains {
		delete(ids, c.Stamp)
	}
	return ids
}

// hasName reports whether a name of the repository is in force in the copy too. A person may have dropped it there.
func (fl *filler) hasName(ctx context.Context, id string) bool {
	ids, _ := repository.ListNames(ctx, fl.Place) // the next round asks again
	return slices.Contains(ids.InForce, id)
}

// noteRefilling lets the warning of an emptied repository end, if the targets have chains from before the loss. With a
// policy, the record of the gap then shows what is still missing. Without one, a person must have copied them all.
func (fl *filler) noteRefilling(ctx context.Context, stock placement.Copy) {
	loss, wasEmptied := fl.of.Emptied(ctx)
	if !fl.IsOwn || !wasEmptied || loss.IsRefilling {
		return
	}
	records := fl.records()
	isUnknown := func(target string) bool { return len(recordedChains(ctx, fl.Repository, target)) == 0 }
	if slices.ContainsFunc(records.Others, isUnknown) {
		return
	}

	known := records.Known(ctx)
	isEarlier := func(c placement.Chain) bool { return c.Stamp < repository.StampAt(loss.At) }
	stock.Policy = fl.policy
	isLeft := slices.ContainsFunc(placement.Decide(stock, known), placement.Verdict.IsOffered)
	if fl.policy != nil && isLeft || !isLeft && slices.ContainsFunc(known.Chains, isEarlier) {
		_ = fl.of.NoteRefilling(ctx) // the next round tries again
	}
}

// noteGivenUp records the chains that a prune has removed from a target although its policy retains them, as under
// another master. While the target is away, its marks cannot be read, and the other copies would keep them for it.
func (fl *filler) noteGivenUp(ctx context.Context, stock placement.Copy) {
	if fl.IsOwn || len(stock.GivenUp) == 0 {
		return
	}
	stock.Policy = fl.policy
	recorded := history.Listing{Pruned: repository.JoinRanges(fl.of.Expired(ctx))}

	var entries []history.Range
	for _, v := range placement.Decide(stock, fl.records().Known(ctx)) {
		isRetained := fl.policy == nil || v.Retention != placement.Expired
		if v.Presence == placement.GivenUp && isRetained && !v.IsNamed && !recorded.Removed(v.Full) {
			entries = append(entries, v.Lacking())
		}
	}
	fl.noteExpired(ctx, entries)
}

// send returns what is left of a gap.
func (fl *filler) send(ctx context.Context, gap auditstate.Gap, f Filling) auditstate.Gap {
	o := backfill.Options{Target: fl.Place, Dir: fl.Dir, Repository: fl.Repository, Retains: fl.policy,
		OnlyGaps: true, From: gap.From, Expired: fl.of.Expired(ctx), Patches: fl.TakesPatches,
		Space: fl.reserveGuard(), Log: fl.Log}
	for _, c := range fl.donors(false) {
		if c.Err == nil {
			o.Donors = append(o.Donors, c.Place)
		}
	}
	if f.Donors != nil {
		o.Donors = f.Donors()
	}
	res, err := backfill.Run(ctx, o)
	if errors.Is(err, fault.Busy) || errors.Is(err, fault.Unreachable) || ctx.Err() != nil {
		return gap // another run is sending them, or the next one continues
	}

	if len(res.Unread) == 0 { // the records alone would suspect those chains each day, and hold them
		var expired []history.Range
		for _, v := range res.Expired {
			if slices.Contains(fl.missed, v.Full) {
				expired = append(expired, v.Lacking())
			}
		}
		fl.noteExpired(ctx, expired)
	}

	unsent := slices.DeleteFunc(res.Unsent, backfill.Unsent.IsUnsuited) // only a hold can keep those
	left := auditstate.Gap{Since: gap.Since, From: gap.From, Count: cmp.Or(len(unsent), gap.Count)}
	if err == nil && len(unsent) > 0 {
		err = unsent[0].Err
	}
	if err == nil {
		return fl.awaited(ctx, left, res.Unread)
	}
	left.Problem = fault.Line(err)
	left.NeedsKey = errors.Is(err, backend.ErrSealed)
	left.NeedsSpace = isShortage(err) || fault.MayBeFull(err)
	return left
}

// endLosses ends the warnings of the lost chains that are back, or have expired. After a failure, the next round does.
func (fl *filler) endLosses(ctx context.Context) {
	reaches, _ := fl.of.Reaches(ctx)
	settled := append(entriesOf(reaches), fl.of.Expired(ctx)...)
	_ = fl.of.EndHealings(ctx, func(h auditstate.Healing) bool {
		hasIt := func(entries history.Range) bool { return entries.Has(h.LostReach.Last.Name) }
		return h.Lost != "" && slices.ContainsFunc(settled, hasIt)
	})
}

// awaited returns what is left of a gap after all readable copies have given their chains. Only a copy that is in use
// is waited for, and check reports that it cannot be read.
func (fl *filler) awaited(ctx context.Context, gap auditstate.Gap, unread []backfill.Unread) auditstate.Gap {
	isAwaited := func(c Copy) bool {
		isIt := func(u backfill.Unread) bool { return u.Copy == c.Place.String() }
		return !c.IsRemembered && (c.Err != nil || slices.ContainsFunc(unread, isIt))
	}
	if !slices.ContainsFunc(fl.donors(false), isAwaited) {
		return auditstate.Gap{}
	}
	c, err := catalog.Open(ctx, fl.Place)
	if err != nil {
		return gap
	}
	return fl.findGap(ctx, fl.stock(ctx, c, fl.policy), gap)
}
