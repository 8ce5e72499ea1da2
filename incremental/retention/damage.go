package retention

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/damagereport"
)

// damage is what commands have found, and nobody has repaired or given up.
type damage struct {
	ofDatabase   []finding.Finding
	ofRepository bool
	retains      *finding.Finding // why something stays that has expired; nil: nothing does
}

const giveUp = "to prune although the last good copy may be lost, run prune with --ignore-damage"

// findDamage reads the records of damage that concern a repository.
func findDamage(ctx context.Context, src backend.Source, past *repository.Past, standbys []repository.StandbyStatus,
	o Options) (d damage, err error) {
	if o.IgnoreDamage {
		return d, nil
	}
	site := damagereport.Site{Repository: src, Data: o.Data, Standbys: standbys}
	if o.Local != "" {
		site.Repository = o.Local
	}
	if n := len(past.Increments); n > 0 {
		site.Newest = past.Increments[n-1].Entry.Entry
	}
	found, err := site.Find(ctx)
	isOfRepository := func(f finding.Finding) bool { return f.Kind == finding.DamagedRepository }
	d.ofRepository = slices.ContainsFunc(found, isOfRepository)
	found = slices.DeleteFunc(found, isOfRepository)
	_, absent := os.Stat(string(o.Origin))
	if err == nil && o.Origin != o.Local && !errors.Is(absent, fs.ErrNotExist) {
		var more []finding.Finding
		site.Repository = o.Origin
		more, err = site.Find(ctx)
		// A damaged copy may need the files of this one. Two damaged ones must not wait for each other for ever,
		// so Options.Veto decides by the files.
		if d.ofRepository {
			more = slices.DeleteFunc(more, damagereport.IsOfCopy)
		}
		found = slices.DeleteFunc(found, func(f finding.Finding) bool { // the master has the records themselves
			return f.Kind == damagereport.DamagedElsewhere && f.Epoch == hints.Own(ctx, o.Origin).Log.Head.Epoch
		})
		found = append(found, more...)
	}
	if err != nil {
		return d, fault.New(nil, "cannot determine whether the database is known to be damaged").Because(err).
			Remedy("%s\n"+giveUp, fault.UnlessLater(err, fault.Text("make that record readable, or remove it")))
	}
	d.ofDatabase = append(found, o.KnownDamage...)
	return d, nil
}

// needing returns a finding whose repair may need a chain that began at a time. Sites live with dangling references
// for years, so those retain no chain that began after they were found: the object is missing there, too.
func (d damage) needing(began time.Time) (finding.Finding, bool) {
	for _, f := range d.ofDatabase {
		if f.Kind != finding.DanglingReferences || f.Found.IsZero() || began.Before(f.Found.Add(clockSkew)) {
			return f, true
		}
	}
	return finding.Finding{}, false
}

// keptFor notes that something stays only because of a finding, and returns that reason.
func (p *prune) keptFor(f finding.Finding) string {
	p.damage.retains = &f
	return "unrepaired " + string(f.Kind)
}

// needingLeftovers returns a finding whose repair may need files that are in no chain. Their age is not known.
func (p *prune) needingLeftovers() (finding.Finding, bool) {
	if len(p.damage.ofDatabase) == 0 {
		return finding.Finding{}, false
	}
	return p.damage.ofDatabase[0], true
}

// spareLeftovers takes the quarantined files and the unlisted blobs out of the removal while the database is damaged.
// before is the removal without them.
func (p *prune) spareLeftovers(r *removal, before removal) {
	if f, ok := p.needingLeftovers(); ok && len(r.others) > len(before.others) {
		p.keptFor(f)
		*r, p.res.Expired = before, 0
	}
}

func warnOfDamage(log *slog.Logger, place backend.Source, f finding.Finding) {
	log.Warn("expired backups are kept, because they may have the last good copy of damaged data", "repository", place,
		"kind", f.Kind, "err", f.Err(), "next", "follow the repair steps that zodbrepl status shows; to give "+
			"up the damaged data, run prune with --ignore-damage")
}

// doubtsRetained reports whether increments expire in a repository that is known to be damaged. They may be the only
// other copy of the transactions in a damaged increment that stays.
func (p *prune) doubtsRetained() bool {
	for i := range p.chains {
		if p.cuts(i) {
			return p.damage.ofRepository
		}
	}
	return false
}

// proveRetained verifies the content of all that stays. So damage in a chain that goes does not hold back a prune.
func (p *prune) proveRetained(ctx context.Context) error {
	var retained []repository.Chain
	for i, c := range p.chains {
		if p.cuts(i) || p.Orphans { // the part after a gap is given up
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
	if backend.AbilitiesOf(src).Has(backend.IsSealed) {
		return fault.New(fault.Corrupt, "%s is known to be damaged, and writer.key cannot verify the chains that stay",
			src).Remedy("run prune with recovery.key\n" + giveUp)
	}
	found, err := verify.Chains(ctx, p.repo, retained, verify.Options{Jobs: p.Jobs, Progress: p.Progress})
	if found != nil {
		return p.damagedRetained(found)
	}
	return err
}
