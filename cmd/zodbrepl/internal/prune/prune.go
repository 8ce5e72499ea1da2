package prune

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/incremental/retention"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// Options configure a prune. The repository of DB is the copy that is pruned.
type Options struct {
	DB        site.Database
	Retention site.Retention
	// IsPolicyTyped: Retention has rules from the command line. They replace those of the copy's URL in the
	// configuration, but not those in the URL that was given.
	IsPolicyTyped bool
	Daily         Daily

	// These are the options of package retention with the same names.
	Orphans, IgnoreStandbys, IgnoreDamage, DryRun bool
	DropNames                                     []string
	Jobs                                          int

	IsShown bool              // a person reads the result, so the daily prune of a target determines all of it
	Connect transport.Options // with the logger, which is required
	// Progress begins a progress bar. nil: there is none.
	Progress func(what string) (_ backend.Progress, done func())
}

// Daily describes the backup or shipment that a prune follows. It is zero for a prune that a person has started.
type Daily struct {
	Repository site.Address // the master's own
	Targets    []site.Address
	IsOfTarget bool // one of the Targets is pruned
}

// Result lists the chains of the copy, and what was removed.
type Result struct {
	retention.Result
	KeepsVersions bool `json:"keeps_versions,omitempty"` // the removal itself frees no space in the store
}

// pruner is one prune of a copy.
type pruner struct {
	Options
	place backend.Place // the pruned copy
	own   site.Address  // see ownRepository
	log   *slog.Logger
}

// Run removes the chains that the retention does not keep. The daily prune of a target whose account may not delete
// succeeds with an empty result, because prune-targets is one setting for all targets.
func Run(ctx context.Context, o Options) (Result, error) {
	pruned := o.DB.Repository
	configured := pruned.Among(o.DB.Configured.Targets...)
	if err := cmp.Or(o.Retention.Unclear, app.UnclearAgeIn(pruned), app.UnclearAgeIn(configured)); err != nil {
		return Result{}, app.Keeping(err, "nothing was removed")
	}

	place, err := transport.Open(pruned.String(), o.Connect)
	if err != nil {
		return Result{}, err
	}
	defer place.Close()
	p := &pruner{Options: o, place: place, own: o.ownRepository(), log: o.Connect.Log}
	plan, err := p.withOtherCopies(ctx)
	if err != nil {
		return Result{}, err
	}
	if !o.DryRun {
		references.Recheck(ctx, o.DB, p.log)
	}

	res, err := p.remove(ctx, plan)
	if o.Daily.IsOfTarget && errors.Is(err, retention.ErrMayNotDelete) {
		p.log.Info("this account may not delete: the target is left to a prune on another host", "target", place)
		return Result{}, nil
	}
	if err != nil {
		return Result{}, err
	}
	p.notePruned(ctx, res)
	return Result{Result: res, KeepsVersions: backend.VersionsOf(place) != nil}, nil
}

// Policy returns what the options keep and remove, without asking any copy.
func (o Options) Policy() (retention.Options, error) {
	r := o.Retention
	p := retention.Options{CutChains: r.CutChains, Quarantine: r.QuarantineAge, IgnoreStandbys: o.IgnoreStandbys,
		IgnoreDamage: o.IgnoreDamage, Orphans: o.Orphans, DropNames: o.DropNames, DryRun: o.DryRun, Jobs: o.Jobs,
		Local: backend.Dir(o.DB.Repository.Local()), Data: o.DB.Configured.Data}
	p.Origin = backend.Dir(cmp.Or(o.Daily.Repository, o.DB.Configured.Repository).Local())

	if !o.IsPolicyTyped {
		var err error
		p.Keep, err = o.DB.CopyAt(site.Own, o.DB.Repository).KeepBy(r.Keep)
		return p, err
	}
	inURL, err := transport.KeepOf(o.DB.Repository.String())
	p.Keep = cmp.Or(inURL, r.Keep)
	return p, err
}

// withOtherCopies returns the Policy, with what the other copies and the master's records add to it.
func (p *pruner) withOtherCopies(ctx context.Context) (retention.Options, error) {
	o, err := p.Policy()
	if err != nil {
		return o, err
	}
	if p.Daily.IsOfTarget && o.Keep != (retention.Keep{}) {
		o.Keep, err = siterecord.Extend(ctx, backend.Dir(p.Daily.Repository.Local()), p.place, o.Keep)
		if err != nil {
			return o, app.Keeping(err, "nothing was removed")
		}
	}
	if o.Local != "" && site.IsSamePath(string(o.Local), string(o.Origin)) && !p.IgnoreDamage {
		o.KnownDamage = p.damageInTargets(ctx)
	}

	o.Veto = p.veto(o.Keep)
	o.Site = siteRecords{p}
	o.OtherNames = p.otherNames
	return o, nil
}

func (p *pruner) remove(ctx context.Context, o retention.Options) (retention.Result, error) {
	o.Brief = p.Daily.IsOfTarget && !p.IsShown
	o.Log = p.log
	if p.Progress != nil {
		report, done := p.Progress("verify")
		defer done()
		o.Progress = report
	}
	return retention.Prune(ctx, p.place, o)
}

func (o Options) isDaily() bool { return o.Daily.Repository.Name != "" }

// ownRepository returns this host's repository of the database that is pruned. Without a configuration, a directory
// target shows it. If it is unknown, it is the pruned copy itself.
func (o Options) ownRepository() site.Address {
	if own := cmp.Or(o.Daily.Repository, o.DB.Owner().Configured.Repository); own.Name != "" {
		return own
	}
	if k := o.DB.Known(app.ShortPatience); k.Shipper.Name != "" && !k.IsStandby {
		return k.Shipper
	}
	return o.DB.Repository
}

// mastersRepository returns the repository with the records of the site. ok is false on any host but the master.
func (p *pruner) mastersRepository(ctx context.Context) (_ backend.Dir, ok bool) {
	repo := backend.Dir(p.own.Local())
	if repo == "" || p.own != p.Daily.Repository && !audit.BacksUpInto(repo) {
		return "", false
	}
	if data := cmp.Or(p.DB.Configured.Data, p.DB.Owner().Configured.Data); data != "" {
		if st, _, _ := node.ReadState(ctx, data); st.Role == node.Standby {
			return "", false
		}
	}
	return repo, true
}
