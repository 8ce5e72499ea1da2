package retention

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// damage is what commands have found, and nobody has repaired or given up.
type damage struct {
	ofDatabase   []finding.Finding
	ofOthers     []finding.Finding // about the files of other copies
	ofRepository []finding.Finding // about those of the pruned one
}

const giveUp = "to prune although the last good copy may be lost, run prune with --ignore-damage"

// findDamage reads the records of damage that concern a repository. tidy is that repository, or nil for a run that
// changes nothing.
func findDamage(ctx context.Context, src backend.Source, tidy backend.Place, past *repository.Past,
	standbys []repository.StandbyStatus, o Options) (d damage, err error) {
	if o.IgnoreDamage {
		return d, nil
	}
	site := damagereport.Site{Repository: src, Data: o.Data, Standbys: standbys, Tidy: tidy}
	if o.Local != "" {
		site.Repository = o.Local
	}
	if n := len(past.Increments); n > 0 {
		site.Newest = past.Increments[n-1].Entry.Entry
	}
	found, err := site.Find(ctx)
	for _, f := range found {
		if f.Kind == finding.DamagedRepository {
			d.ofRepository = append(d.ofRepository, f)
		}
	}
	found = slices.DeleteFunc(found, func(f finding.Finding) bool { return f.Kind == finding.DamagedRepository })
	_, absent := os.Stat(string(o.Origin))
	if err == nil && o.Origin != o.Local && !errors.Is(absent, fs.ErrNotExist) {
		var more []finding.Finding
		site.Repository = o.Origin
		site.Tidy = nil // its shipments do that
		more, err = site.Find(ctx)
		found = slices.DeleteFunc(found, func(f finding.Finding) bool { // the master has the records themselves
			return f.Kind == damagereport.DamagedElsewhere && f.Epoch == hints.ReadOwn(ctx, o.Origin).Log.Head.Epoch
		})
		found = append(found, damagereport.NotAbout(src, more)...)
	}
	if err != nil {
		return d, fault.New(nil, "cannot determine whether the database is known to be damaged").Because(err).
			Remedy("%s\n"+giveUp, fault.UnlessLater(err,
				fault.Text("make that record readable; if it is damaged, repeat the command that wrote it")))
	}
	for _, f := range append(found, o.KnownDamage...) {
		if damagereport.IsOfCopy(f) {
			d.ofOthers = append(d.ofOthers, f)
		} else {
			d.ofDatabase = append(d.ofDatabase, f)
		}
	}
	return d, nil
}

// lostFiles returns the files of the pruned repository that are known to be lost or damaged.
func (d damage) lostFiles() (files []string) {
	for _, f := range d.ofRepository {
		files = append(files, f.Files()...)
	}
	return files
}

// unlisted returns the deepest finding about the pruned repository that does not list its files.
func (d damage) unlisted() (finding.Finding, bool) {
	for _, f := range d.ofRepository {
		if f.Files() == nil {
			return f, true
		}
	}
	return finding.Finding{}, false
}

// needsLeftovers reports whether a repair may need files that are in no chain. Their age is not known.
func (p *prune) needsLeftovers() bool {
	isTotal := func(o holds.Objection) bool { return o.Kind == holds.Damage }
	return len(p.damage.ofDatabase) > 0 || slices.ContainsFunc(p.objections, isTotal)
}

// spareLeftovers takes the quarantined files and the unlisted blobs out of the removal while the database is damaged.
// before is the removal without them.
func (p *prune) spareLeftovers(r *removal, before removal) {
	if p.needsLeftovers() && len(r.others) > len(before.others) {
		p.hasSparedLeftovers = true
		*r, p.res.Expired = before, 0
	}
}

func warnOfDamage(log *slog.Logger, place backend.Source, kind finding.Kind, what string) {
	log.Warn("expired backups are kept, because they may have the last good copy of damaged data", "repository", place,
		"kind", kind, "err", what, "next", "follow the repair steps that zodbrepl status shows; to give "+
			"up the damaged data, run prune with --ignore-damage")
}

// doubtsRetained reports whether increments expire in a repository with damage of unknown extent. They may be the only
// other copy of the transactions in a damaged increment that stays.
func (p *prune) doubtsRetained() bool {
	_, isUnknown := p.damage.unlisted()
	for i := range p.chains {
		if p.cuts(i) {
			return isUnknown
		}
	}
	return false
}

// proveRetained verifies the content of all that stays. So damage in a chain that goes does not hold back a prune.
func (p *prune) proveRetained(ctx context.Context) error {
	var retained []repository.Chain
	for i, c := range p.chains {
		if p.cuts(i) || p.Orphans || p.losesOrphans(c.Stamp) { // the part after a gap is given up
			c.Problems = nil
		}
		c.Increments = c.Increments[:p.keep[i]]
		if at := slices.IndexFunc(p.abridged, func(a abridged) bool { return a.Stamp == c.Stamp }); at >= 0 {
			var err error
			if c, err = p.abridged[at].retained(ctx, p.repo); err != nil {
				return err
			}
		}
		if len(c.Increments) > 0 {
			retained = append(retained, c)
		}
	}
	src := p.repo.Source()
	known, _ := p.damage.unlisted()
	isSealed := backend.AbilitiesOf(src).Has(backend.IsSealed)
	if isSealed && known.Depth > finding.Recent { // it may be about bytes that this key cannot read
		return fault.New(fault.Corrupt, "%s is known to be damaged, and writer.key cannot verify the chains that stay",
			src).Remedy("run prune with recovery.key\n" + giveUp)
	}
	found, err := verify.Chains(ctx, p.repo, retained,
		verify.Options{Quick: isSealed, Jobs: p.Jobs, Progress: p.Progress})
	if found != nil {
		return p.damagedRetained(found)
	}
	return err
}

// refuseMarkedNewest refuses a mark in pruned/ that no prune of this repository has made: one on the newest chain.
// Only --orphans marks deltas there, and that is not possible in an encrypted target.
func (r *removal) refuseMarkedNewest() error {
	var newest history.Name // full backup without a mark
	for _, inc := range r.past.Increments {
		if inc.Kind == history.Full {
			newest = inc.Entry.Name
		}
	}
	for _, inc := range r.listed {
		name := inc.Entry.Name
		if name.Compare(newest) > 0 && r.past.Timeline.Has(name) && r.past.Listing.Removed(name) &&
			(inc.Kind == history.Full || backend.AbilitiesOf(r.place).Has(backend.IsEncrypted)) {
			return fault.New(fault.Corrupt, "a file in %s marks entry %s as pruned, but no later full backup exists",
				backend.PathOf(r.place, layout.PrunedDir), name).Remedy("find out who wrote the file, then remove it")
		}
	}
	return nil
}
