package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/health/audit"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/repo/dirlimit"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// survivors are the copies of a master's site, of which one is being pruned.
type survivors struct {
	db      site.Database
	own     site.Address
	targets []site.Address // of this job
	to      transport.Options
	policy  auditor.Policy

	pruned site.Address
	place  backend.Source
	longer []site.Address // the copies whose policy retains more
}

// veto is a retention.Veto.
func (v survivors) veto(ctx context.Context, goes func(string) bool, last history.Name) error {
	repo := backend.Dir(v.own.Local())
	others, _ := v.db.OtherTargets(ctx, repo, v.targets)
	v.targets = slices.Concat(v.targets, others)
	all := append([]site.Address{v.own}, v.targets...)
	if !slices.ContainsFunc(all, v.pruned.LeadsTo) {
		return nil
	}
	s := auditor.OpenSite(v.db, repo, v.targets, v.to)
	defer s.Close()
	s.MayWrite = true
	v.policy.Apply(s, v.own, v.targets)
	var objections []error
	for i, c := range s.Copies {
		e := audit.Expiry{From: v.place, Goes: goes, Last: last, IsRetained: slices.ContainsFunc(v.longer, all[i].Is)}
		if all[i].LeadsTo(v.pruned) || !e.IsRetained && !answers(ctx, c) {
			continue
		}
		objections = append(objections, s.Outlive(ctx, c, e))
	}
	return errors.Join(objections...)
}

func answers(ctx context.Context, c audit.Copy) bool {
	if c.Err != nil {
		return false
	}
	ctx, cancel := clock.Within(ctx, app.ShortPatience)
	defer cancel()
	_, err := dirlimit.ListIfAny(ctx, c.Place, "pruned")
	return err == nil
}

// veto returns the retention.Veto of the other copies. Only the master knows them, and may heal them.
func (o *pruneOptions) veto(place backend.Source, p retention.Options, log *slog.Logger) retention.Veto {
	return func(ctx context.Context, goes func(string) bool, last history.Name) (err error) {
		whole := o.DB.Whole()
		v := survivors{db: o.DB, targets: o.targets, pruned: o.DB.Repository, place: place}
		v.policy = auditPolicy(&o.Common)
		v.own = o.ownRepository()
		repo := backend.Dir(v.own.Local())
		if repo == "" || v.own != o.origin && !audit.BacksUpInto(repo) {
			return nil
		}
		if others, areRemembered := o.DB.OtherTargets(ctx, repo, v.targets); !areRemembered { // these have no policy
			v.targets = slices.Concat(v.targets, others)
		}
		if data := cmp.Or(p.Data, whole.Data); data != "" {
			if st, _, _ := node.ReadState(data); st.Role == node.Standby {
				return nil
			}
		}
		if v.to, err = o.Connect(log); err == nil {
			err = app.CheckTargets(v.targets)
		}
		if err != nil {
			return err
		}
		for _, where := range append([]site.Address{v.own}, v.targets...) {
			other, err := o.keepOf(where)
			if err != nil || retainsMore(other, p.Keep) || slices.ContainsFunc(o.awaited, where.Is) {
				v.longer = append(v.longer, where)
			}
		}
		return v.veto(ctx, goes, last)
	}
}

// ownRepository returns this host's repository of the database that is pruned. If that is unknown, it is the pruned
// copy itself.
func (o *pruneOptions) ownRepository() site.Address {
	return cmp.Or(o.origin, o.DB.Whole().Repository, o.DB.Repository)
}

// notePruned tells this host's audit which chains a prune has removed from a copy. After a failure or a crash, the
// next audit learns that from the copy.
func (o *pruneOptions) notePruned(ctx context.Context, place backend.Source, res retention.Result) {
	var removed []repository.Stamp
	for _, c := range res.Chains {
		if c.Removed == c.Increments {
			removed = append(removed, c.Chain)
		}
	}
	if res.DryRun || len(removed) == 0 {
		return
	}
	if repo := backend.Dir(o.ownRepository().Local()); repo != "" {
		_ = auditstate.Of{Repository: repo, Copy: place.String()}.ForgetPruned(ctx, removed)
	}
}

// keepOf returns the policy that the settings or its URL give a copy.
func (o *pruneOptions) keepOf(where site.Address) (retention.Keep, error) {
	other, err := pruneOptionsFor(&o.Common, where)
	if err != nil {
		return retention.Keep{}, err
	}
	p, err := other.policy()
	return p.Keep, err
}

// retainsMore reports whether a policy may select a recovery point that a prune by another one removes.
func retainsMore(k, than retention.Keep) bool {
	more := func(a, b int) bool { return b >= 0 && (a < 0 || a > b) }
	now := time.Now()
	return than != retention.Keep{} && (k.Within.Before(now).Before(than.Within.Before(now)) ||
		more(k.Last, than.Last) || more(k.Hourly, than.Hourly) || more(k.Daily, than.Daily) ||
		more(k.Weekly, than.Weekly) || more(k.Monthly, than.Monthly) || more(k.Yearly, than.Yearly))
}
