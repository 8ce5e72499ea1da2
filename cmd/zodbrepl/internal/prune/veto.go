package prune

import (
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/dirlimit"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport"
)

// veto returns the retention.Veto of the other copies against a prune by a policy. Only the master knows them, and may
// heal them.
func (p *pruner) veto(keep retention.Keep) retention.Veto {
	return func(ctx context.Context, goes func(string) bool, last history.Name) error {
		if _, ok := p.mastersRepository(ctx); !ok {
			return nil
		}
		db := p.DB
		if !p.isDaily() { // another host may prune a target, and then by the same settings
			db.PrunesTargets = new(true)
		}
		v := survivorsOf(ctx, db, p.own, p.Daily.Targets)
		v.pruned = p.DB.Repository
		v.place = p.place
		v.to = p.Connect
		v.isAfterShipment = p.isDaily()

		withPolicy := v.targets.WithPolicy()
		if err := app.CheckTargets(withPolicy.Addresses()); err != nil {
			return err
		}
		for _, c := range append(v.db.CopiesAt(site.Own, v.db.Repository), withPolicy...) {
			if other, err := c.Keep(); err != nil || retainsMore(other, keep) {
				v.longer = append(v.longer, c.Address)
			}
		}
		return errors.Join(references.Veto(ctx, p.DB, keep, p.log), v.veto(ctx, goes, last))
	}
}

// VetoOfTargets returns the retention.Veto for a removal from the master's repository that follows no policy, as that
// of repozo -k.
func VetoOfTargets(db site.Database, to transport.Options) retention.Veto {
	return func(ctx context.Context, goes func(string) bool, last history.Name) error {
		v := survivorsOf(ctx, db, db.Repository, nil)
		v.pruned = db.Repository
		v.place = backend.Dir(db.Repository.Local())
		v.to = to
		return v.veto(ctx, goes, last)
	}
}

// survivors are the copies of a master's site, of which one is being pruned.
type survivors struct {
	db      site.Database // with the master's own repository
	targets site.Copies
	to      transport.Options
	// isAfterShipment: the prune follows a backup or a shipment.
	isAfterShipment bool

	pruned site.Address
	place  backend.Source
	longer []site.Address // the copies whose policy retains more
}

// survivorsOf returns the copies of a database, given its own repository, and the targets of the command.
func survivorsOf(ctx context.Context, db site.Database, own site.Address, targets []site.Address) survivors {
	db = db.Owner() // -r changes the policy of this prune, not those of the other copies
	db.Repository = own
	others, _ := db.Copies(ctx, site.Target|site.Remembered) // backup and check report the error
	others = others.Besides(targets...).Recall(ctx)
	return survivors{db: db, targets: append(db.CopiesAt(site.Target, targets...), others...)}
}

// addresses returns those of the repository and of the targets, in this order.
func (v survivors) addresses() []site.Address {
	return append([]site.Address{v.db.Repository}, v.targets.Addresses()...)
}

// veto is a retention.Veto.
func (v survivors) veto(ctx context.Context, goes func(string) bool, last history.Name) error {
	all := v.addresses()
	if !slices.ContainsFunc(all, v.pruned.LeadsTo) {
		return nil
	}
	s := auditor.OpenSite(v.db, backend.Dir(v.db.Repository.Local()), v.targets, v.to)
	defer s.Close()
	s.MayWrite = true
	var objections []error
	for i, c := range s.Copies {
		e := audit.Expiry{From: v.place, Goes: goes, Last: last, IsRetained: slices.ContainsFunc(v.longer, all[i].Is)}
		e.IsOfShipment = v.isAfterShipment
		if all[i].LeadsTo(v.pruned) {
			continue
		}
		if failure := probe(ctx, c, e); failure != nil {
			objections = append(objections, s.Await(ctx, c, e, failure))
		} else {
			objections = append(objections, s.Outlive(ctx, c, e))
		}
	}
	return errors.Join(objections...)
}

// probe returns why a copy does not respond soon. One that retains more is given all the time that it needs.
func probe(ctx context.Context, c audit.Copy, e audit.Expiry) error {
	if e.IsRetained {
		return nil
	}
	if c.Err != nil {
		return c.Err
	}
	limited, cancel := clock.Within(ctx, app.ShortPatience)
	defer cancel()
	_, err := dirlimit.ListIfAny(limited, c.Place, "pruned")
	if err != nil && limited.Err() != nil {
		return fault.New(fault.Unreachable, "").Because(context.Cause(limited))
	}
	return err
}

// retainsMore reports whether a policy may select a recovery point that a prune by another one removes.
func retainsMore(k, than retention.Keep) bool {
	more := func(a, b int) bool { return b >= 0 && (a < 0 || a > b) }
	now := time.Now()
	return than != retention.Keep{} && (k.Within.Before(now).Before(than.Within.Before(now)) ||
		more(k.Last, than.Last) || more(k.Hourly, than.Hourly) || more(k.Daily, than.Daily) ||
		more(k.Weekly, than.Weekly) || more(k.Monthly, than.Monthly) || more(k.Yearly, than.Yearly))
}
