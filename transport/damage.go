package transport

import (
	"context"
	"slices"
	"time"

	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/damagereport"
	"zodbrepl/internal/repo/hintfacts"
)

// knownDamage returns the damage that a command has found in the target. No shipment repairs it: a
// file is sent only once.
func (s *shipment) knownDamage(ctx context.Context) error {
	record := finding.Open(ctx, "", s.target)
	if f, ok := record.Get(finding.DamagedRepository); ok {
		return fault.New(fault.Corrupt, "the target %s is damaged: %s", s.where, f.Problem).
			Keeping("the new increments were sent").
			Remedy("%s", fault.Run("repair", "-r", s.where, "--from", s.Repository))
	}
	if err := record.Err(); err != nil {
		s.Log.Warn("cannot determine whether the target is known to be damaged", "target", s.where, "err", err)
	} else {
		s.hint.Sound = s.storesObjects()
	}
	return nil
}

// forwardDamage records in the target whether the database or another copy is known to be damaged, for a prune on
// another host. Like a name, that must arrive before the full backup that lets a chain expire. The target is asked
// only after a change, or if the hint is lost. A failure does not hold back the increments.
func (s *shipment) forwardDamage(ctx context.Context) {
	if s.isForwarded {
		return
	}
	s.isForwarded = true
	head, err := s.own.Read(ctx, s.from.Line().At.Name)
	if err != nil {
		return // the shipment reports it
	}
	found, unread := damagereport.Site{Repository: s.Repository, Newest: head.Entry}.Find(ctx)
	found = s.dropEcho(ctx, head, found)
	summary := damagereport.Summary(found)
	isKnown := s.sent != (history.Ref{}) || summary == "" && (s.isNew || s.before.Number == 0)
	switch {
	case unread != nil && summary != finding.DamagedObjects:
		err = unread
	case !isKnown || hintfacts.ForwardedDamage(s.hint) != summary:
		err = damagereport.Forward(ctx, s.target, finding.Master{Epoch: head.Epoch, Data: head.Entry.Path}, summary)
	}
	if err == nil {
		hintfacts.SetForwardedDamage(&s.hint, summary)
	}
	kind := damagereport.Elsewhere(found, s.target)
	copies := hintfacts.CopyDamage{IsDamaged: kind != "", Epoch: head.Epoch}
	if err == nil && (!isKnown || !hintfacts.IsCopyDamageForwarded(s.hint, copies)) {
		if err = damagereport.ForwardElsewhere(ctx, s.target, head.Epoch, kind); err == nil {
			hintfacts.SetCopyDamageForwarded(&s.hint, copies)
		}
	}
	s.hint.WarnOf(s.Log, "forwarding damage", err, "cannot record in the target whether the database is damaged: a "+
		"prune on another host may remove the last good copy", "target", s.where)
}

// dropEcho removes the report about a source from the repository into which this host backs up. It has come with a
// refill from a target, and no later shipment would clear it.
func (s *shipment) dropEcho(ctx context.Context, head history.Record, found []finding.Finding) []finding.Finding {
	isEcho := func(f finding.Finding) bool { return f.Kind == damagereport.DamagedElsewhere }
	if !slices.ContainsFunc(found, isEcho) {
		return found
	}
	own := hints.Own(ctx, s.Repository)
	if own.Log.Head != head.Ref() || history.Printable(own.Host) != head.Host ||
		damagereport.ForwardElsewhere(ctx, s.Repository, head.Epoch, "") != nil {
		return found
	}
	return slices.DeleteFunc(found, isEcho)
}

// collectDamage records in the repository what the target knows of damage, for a prune that does not connect to it.
// That takes several listings, so a shipment after a backup of a sound site does it only now and then.
func (s *shipment) collectDamage(ctx context.Context, id string) {
	isDue := s.Findings || time.Since(s.hint.Undamaged).Abs() >= seenEvery
	if s.storesObjects() {
		isDue = !s.isQuiet || s.hint.Undamaged.IsZero()
	}
	if !isDue && !s.dat.full {
		return
	}
	isDamaged, err := damagereport.Collect(ctx, s.Repository, s.target, id, s.from.Line().At.Epoch)
	if isDamaged || err != nil {
		s.hint.Undamaged = time.Time{}
	} else if time.Since(s.hint.Undamaged).Abs() >= seenEvery {
		s.hint.Undamaged = time.Now().UTC().Truncate(time.Second)
	}
	if ctx.Err() != nil {
		return
	}
	s.hint.WarnOf(s.Log, "collecting damage", err, "cannot record for prune whether the target is known to be damaged",
		"target", s.where)
	if !isDamaged && err == nil && hintfacts.ForwardedDamage(s.hint) != "" { // it may have come from this target
		s.isForwarded = false
		s.forwardDamage(ctx)
	}
}
