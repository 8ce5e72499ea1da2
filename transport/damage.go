package transport

import (
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// damageReporter exchanges reports of damage between the repository and a target, so that no prune removes the last
// good copy.
type damageReporter struct {
	route    route
	own      *history.Log // of the repository
	id       string       // of the target, in the names of files
	findings bool         // see ShipOptions.Findings

	isForwarded bool // by this run
}

// knownDamage returns the damage that a command has found in the target. No shipment repairs it: a
// file is sent only once.
func (d *damageReporter) knownDamage(ctx context.Context, hint *hints.Target) error {
	record := finding.Open(ctx, "", d.route.target)
	if f, ok := record.Get(finding.DamagedRepository); ok && errors.Is(f.Err(), fault.PutOff) {
		return nil // check warns of it
	} else if ok {
		return fault.New(fault.Corrupt, "the target %s is damaged: %s", d.route.where, f.Problem).
			Keeping("the new increments were sent").
			Remedy("%s", fault.Run("repair", "-r", d.route.where, "--from", d.route.repo))
	}
	if err := record.Err(); err != nil {
		d.route.logger.Warn("cannot determine whether the target is known to be damaged",
			"target", d.route.where, "err", err)
	} else {
		hint.Sound = d.route.storesObjects()
	}
	return nil
}

// forward records in the target whether the database or another copy is known to be damaged, for a prune on
// another host. Like a name, that must arrive before the full backup that lets a chain expire. The target is asked
// only after a change, or if the hint is lost. A failure does not hold back the increments. newest is the last entry
// of the repository.
func (d *damageReporter) forward(ctx context.Context, hint *hints.Target, newest history.Name, state targetState) {
	if d.isForwarded {
		return
	}
	d.isForwarded = true
	head, err := d.own.Read(ctx, newest)
	if err != nil {
		return // the shipment reports it
	}
	found, unread := damagereport.Site{Repository: d.route.repo, Newest: head.Entry, Tidy: d.route.repo}.Find(ctx)
	found = d.dropEcho(ctx, head, found)
	summary := damagereport.Summary(found)
	elsewhere := damagereport.ElsewhereOf(ctx, found, d.route.target, head.Epoch)
	version := elsewhere.Version(found)
	isKnown := state.isKnown || summary == "" && state.wasFresh
	isCurrent := isKnown && hint.ForwardedVersion == version
	switch {
	case unread != nil && summary != finding.DamagedObjects:
		err = unread
	case !isCurrent || hint.ForwardedDamage != summary:
		master := finding.Master{Epoch: head.Epoch, Data: head.Entry.Path}
		err = damagereport.Forward(ctx, d.route.target, master, found)
	}
	if err == nil {
		hint.ForwardedDamage = summary
	}
	copyDamage := 0
	if elsewhere.IsDamaged() {
		copyDamage = head.Epoch
	}
	if err == nil && (!isCurrent || hint.ForwardedCopyDamage != copyDamage) {
		err = elsewhere.Forward(ctx, d.route.target)
	}
	if err == nil {
		hint.ForwardedCopyDamage = copyDamage
		hint.ForwardedVersion = version
	}
	hint.WarnOf(d.route.logger, "forwarding damage", err, "cannot record in the target whether the database is "+
		"damaged: a prune on another host may remove the last good copy", "target", d.route.where)
}

// dropEcho removes the report about a source from the repository into which this host backs up. It has come with a
// refill from a target, and no later shipment would clear it.
func (d *damageReporter) dropEcho(ctx context.Context, head history.Record,
	found []finding.Finding) []finding.Finding {
	isEcho := func(f finding.Finding) bool { return f.Kind == damagereport.DamagedElsewhere }
	if !slices.ContainsFunc(found, isEcho) {
		return found
	}
	own := hints.ReadOwn(ctx, d.route.repo)
	if own.Log.Head != head.Ref() || history.Printable(own.Host) != head.Host ||
		(damagereport.Elsewhere{}).Forward(ctx, d.route.repo) != nil {
		return found
	}
	return slices.DeleteFunc(found, isEcho)
}

// collect records in the repository what the target knows of damage, for a prune that does not connect to it.
// That takes several listings, so a shipment after a backup of a sound site does it only now and then.
func (d *damageReporter) collect(ctx context.Context, hint *hints.Target, newest history.Name, state targetState) {
	isDue := d.findings || time.Since(hint.Undamaged).Abs() >= seenEvery
	if d.route.storesObjects() {
		isDue = !state.isQuiet || hint.Undamaged.IsZero()
	}
	if !isDue && !state.hasNewChain {
		return
	}
	collected, err := damagereport.Collect(ctx, d.route.repo, d.route.target, d.id, newest.Epoch)
	isDamaged := collected.AwaitsRepair
	if isDamaged || err != nil {
		hint.Undamaged = time.Time{}
	} else if time.Since(hint.Undamaged).Abs() >= seenEvery {
		hint.Undamaged = time.Now().UTC().Truncate(time.Second)
	}
	if ctx.Err() != nil {
		return
	}
	hint.WarnOf(d.route.logger, "collecting damage", err,
		"cannot record for prune whether the target is known to be damaged", "target", d.route.where)
	if !isDamaged && err == nil && hint.ForwardedDamage != "" { // it may have come from this target
		d.isForwarded = false
		d.forward(ctx, hint, newest, state)
	}
	if len(collected.Former) > 0 {
		err := d.passUp(ctx, hint, newest, state, collected.Former)
		hint.WarnOf(d.route.logger, "inheriting damage", err, "cannot take over the record of a former master's "+
			"damage, so it keeps expired backups in the target", "target", d.route.where)
	}
}

// passUp moves the findings of former masters from the target to the repository. The target first gets them back as
// findings of this epoch, which a later shipment can clear.
func (d *damageReporter) passUp(ctx context.Context, hint *hints.Target, newest history.Name, state targetState,
	former []finding.Finding) error {
	head, err := d.own.Read(ctx, newest)
	if err != nil {
		return err
	}
	if err := damagereport.PassUp(ctx, d.route.repo, head.Entry.Path, former); err != nil {
		return err
	}

	d.isForwarded = false
	hint.ForwardedDamage = ""
	d.forward(ctx, hint, newest, state)
	if hint.ForwardedDamage == "" { // forward has logged the failure
		return nil
	}
	return damagereport.Drop(ctx, d.route.target, former)
}
