package incremental

import (
	"context"
	"fmt"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/scrub"
	"zodbrepl/internal/fault"
)

// A damaged chain must not keep Data.fs from a full backup. But the hashes of that backup vouch for any damage in
// Data.fs, of which only the earlier chain has the good bytes. So a finding retains that chain until it is compared.

const chainHasDamage = "the chain has damage, which an earlier one does not have"

// chainInTargets returns the chain that ends with last from the log of a target, or nil. Its hashes are enough to
// compare a file that was not packed.
func (r *run) chainInTargets(ctx context.Context, last repository.Increment) (chain []repository.Increment) {
	for _, target := range r.targets() {
		if chain == nil {
			chain = chainIn(ctx, target, last)
		}
		r.Moved()
	}
	return chain
}

// chainIn reads many entries at once, since a chain may have thousands.
func chainIn(ctx context.Context, src backend.Source, last repository.Increment) (chain []repository.Increment) {
	log, next := repository.ReadLog(src), last.Entry.Ref()
	listing, _ := log.Listing(ctx) // the shipment reports a target that cannot be read
	slices.Reverse(listing.Entries)
	for e := range log.Entries(ctx, listing.Entries) {
		if e.Name.Compare(next.Name) > 0 { // later, or left out by a promotion
			continue
		}
		if e.Err != nil || e.Record.Ref() != next || e.Record.Previous == nil {
			break
		}
		if inc, err := repository.IncrementOf(e.Record); err == nil {
			chain = append(chain, inc)
		}
		if next = *e.Record.Previous; e.Record.Kind == history.Full {
			slices.Reverse(chain)
			return chain
		}
	}
	return nil
}

// uncompared returns the finding of a depth: Broad is that of recordUncompared, and Recent that of recordWaiting.
func (r *run) uncompared(depth finding.Depth) (finding.Finding, bool) {
	for _, f := range r.dir.Findings.All() {
		if f.Kind == finding.UncomparedData && f.Depth == depth {
			return f, true
		}
	}
	return finding.Finding{}, false
}

// recordUncompared comes before such a full backup is stored. An earlier finding stays: its chain is older.
func (r *run) recordUncompared(ctx context.Context, c *comparison, cause error) {
	c.likeness, c.mayRepeat, c.isPartial = continuity.Unlike, false, true
	r.Log.Warn("Data.fs cannot be compared with its earlier backups, so damage in it would go unnoticed", "data",
		r.Data, "err", cause)
	if _, isKnown := r.uncompared(finding.Broad); isKnown {
		return
	}
	err := fault.New(nil, "a full backup of %s was not compared with the chain %s, so damage may be unnoticed: %s",
		r.live, c.earlier, fault.Line(cause)).
		Remedy("when the repository or a target has that chain whole, compare them on the master: %s\n"+
			"if only an encrypted target has it, replace writer.key with recovery.key for that run\n"+
			"if no copy has its files, accept Data.fs as it is: %s", fault.Run("backup", "--deep"),
			fault.Run("backup", "--replaced"))
	r.dir.Found(ctx, finding.UncomparedData, finding.Broad, r.Repository.Path(c.earlier.Path()), err)
}

// healingToTry identifies the last healing of the repository, if that may have made a missing comparison possible, and
// otherwise returns "". The comparison reads all of Data.fs, so it is tried once for each healing.
func (r *run) healingToTry(ctx context.Context, seen observation) string {
	_, isMissing := r.uncompared(finding.Broad)
	isDamaged := seen.broken != "" || r.dir.Knows(finding.DamagedRepository) || r.dir.Knows(finding.AlteredData)
	if !isMissing || isDamaged || r.Full || r.Replaced {
		return ""
	}
	healings := auditstate.OfOwn(r.Repository).Healings(ctx, r.now)
	if len(healings) == 0 {
		return ""
	}
	last := healings[len(healings)-1]
	if id := fmt.Sprint(last.At.Unix(), "/", last.Files); id != r.dir.Hint.TriedHealing {
		return id
	}
	return ""
}

// compareEarlier makes up for the comparison, if Data.fs has just proved equal to the newest chain. After damage that
// chain must end, since it has the damage too. healing is from healingToTry.
func (r *run) compareEarlier(ctx context.Context, seen observation, c *comparison, healing string) error {
	if c.likeness != continuity.Intact || r.Replaced {
		return nil
	}
	if healing != "" {
		r.dir.Hint.TriedHealing = healing
	}
	known, _ := r.uncompared(finding.Broad)
	earlier, err := history.ParseName(path.Base(known.Subject))
	if err != nil {
		return nil // there is no such finding
	}
	chain, _, err := r.chain(ctx, seen)
	if chain == nil {
		return err
	}
	if c.isMadeUp = earlier == chain[0].Entry.Name; c.isMadeUp { // that full backup was never published
		return nil
	}
	o := r.scrubOptions(c.File, c.Name(), chain)
	o.Earlier = earlier
	report, err := scrub.Compare(ctx, o)
	if err != nil {
		return r.dir.Unreadable(c.File, err)
	}
	if c.isMadeUp = report.Count > 0 || report.Problem == ""; !c.isMadeUp {
		r.Log.Warn("Data.fs still cannot be compared with an earlier chain", "data", r.Data, "chain", earlier,
			"next", fault.NextStep(known.Err()))
	}
	if report.Count == 0 {
		return report.Close()
	}
	c.mend(report)
	c.earlier, c.noDelta = earlier, chainHasDamage
	return nil
}
