package olderchains

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/auditor"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/backfill"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// Sender sends the older chains of a database to its targets.
type Sender struct {
	DB         site.Database
	Repository backend.Dir
	Connect    transport.Options // with the logger, which is required
	Patches    bool              // a target takes patches unless its URL says otherwise
	GivenUpToo bool              // also send the retained chains that a prune has removed from a target
	// Progress begins a progress bar. nil: there is none.
	Progress func(what string) (_ backend.Progress, done func())
}

// policyOf returns what a target retains.
func (s Sender) policyOf(target site.Address) placement.Policy {
	return s.DB.CopyAt(site.Target, target).Policies().OfShip
}

// FillGaps tries every gap that the audit has recorded, also that of the repository, with the key of the command line.
func (s Sender) FillGaps(ctx context.Context, a *auditor.Runner) {
	open := s.openDonors
	if s.DB.Configured.Repository.Name == "" {
		if !slices.ContainsFunc(s.DB.Targets, func(t site.Address) bool { return s.DB.AsSource(t) != t }) {
			a.FillFrom(ctx, nil) // the audit opens the targets with the key of the command line
			return
		}
		open = s.openTypedDonors
	}

	var opened []backend.Place
	a.FillFrom(ctx, func(where site.Address) []backend.Place {
		donors := open(ctx, cmp.Or(where, s.DB.Repository))
		opened = append(opened, donors...)
		return donors
	})
	for _, d := range opened {
		d.Close()
	}
}

func (s Sender) space() *reserve.Guard {
	disks := s.DB.Reserve()
	disks.Newest = s.Repository
	return disks.Guard()
}

// AreSkipped is a transport.ShipOptions.SkipsOlder. It is true unless the target retains all chains, and they fit.
func (s Sender) AreSkipped(ctx context.Context, where string, place backend.Place) bool {
	target := s.DB.Targets[slices.Index(site.Texts(s.DB.Targets), where)]
	size, hasOlder, err := missingHistory(ctx, s.Repository, place)
	if err != nil || !hasOlder {
		return false // the shipment reports a copy that cannot be read
	}
	if all, err := backfill.RetainsAll(ctx, s.Repository, s.policyOf(target)); err == nil && !all {
		return true
	}
	write := reserve.Write{To: reserve.Copy(place, target.Dir), Bytes: size}
	return s.space().Check(ctx, reserve.CanWait, write) != nil
}

// Send fills each target whose shipment has succeeded, and adds to its result.
func (s Sender) Send(ctx context.Context, results []transport.TargetResult) error {
	var errs []error
	for i, target := range s.DB.Targets {
		if results[i].Error != "" || ctx.Err() != nil {
			continue
		}
		if err := s.sendTo(ctx, target, &results[i]); err != nil {
			errs = append(errs, fault.New(nil, "ship to %s", target).Because(err).
				Keeping("the target has the newest chain, and nothing was removed"))
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

func (s Sender) sendTo(ctx context.Context, target site.Address, r *transport.TargetResult) error {
	place, err := transport.Open(target.String(), s.Connect)
	if err != nil {
		return err
	}
	defer place.Close()
	donors := s.openDonors(ctx, target)
	for _, d := range donors {
		defer d.Close()
	}

	progress, done := s.progress()
	res, err := backfill.Run(ctx, backfill.Options{Target: place, Dir: target.Dir, Donors: donors,
		Repository: s.Repository, Retains: s.policyOf(target), GivenUpToo: s.GivenUpToo, Space: s.space(),
		Patches: transport.WantsPatches(target.String(), s.Patches), Progress: progress, Log: s.Connect.Log})
	done()

	r.Increments = append(r.Increments, res.Increments...)
	r.Sent += res.Sent
	r.Resumed += res.Resumed
	r.BlobBytes += res.BlobBytes
	for _, u := range res.Unsent {
		r.Unsent = append(r.Unsent, string(u.Chain))
	}
	slices.Sort(r.Unsent)
	for _, chain := range res.GivenUp {
		r.GivenUp = append(r.GivenUp, string(chain))
	}
	for _, unread := range res.Unread {
		s.warnOfUnread(target, unread.Err)
	}
	if len(res.Unsent) > 0 { // they include a failure of the target
		return s.reportUnsent(target, res.Unsent)
	}
	return err
}

// progress returns a bar to which the parts of an upload may report at the same time.
func (s Sender) progress() (_ backend.Progress, done func()) {
	if s.Progress == nil {
		return nil, func() {}
	}
	report, done := s.Progress("older chain")
	if report == nil {
		return nil, done
	}
	var mu sync.Mutex
	return func(n, total int64) {
		mu.Lock()
		defer mu.Unlock()
		report(n, total)
	}, done
}

// reportUnsent names the chains that were not sent, once for each cause. It returns the faults, and warns of the rest.
func (s Sender) reportUnsent(target site.Address, unsent []backfill.Unsent) (faults error) {
	chains := map[string][]string{}
	for _, u := range slices.Backward(unsent) {
		chains[u.Err.Error()] = append(chains[u.Err.Error()], string(u.Chain))
	}
	for _, u := range unsent {
		stamps := chains[u.Err.Error()]
		if stamps[0] != string(u.Chain) {
			continue
		}
		err := fault.New(nil, "cannot send %s (%s)", fault.Count(len(stamps), "older chain"),
			strings.Join(stamps, ", ")).Because(u.Err)
		switch {
		case errors.Is(err, backend.ErrSealed):
			err = err.Remedy("run the command again with --key and the path of recovery.key")
		case fault.Next(err) == "" && fault.IsDamage(err):
			err = err.Remedy("if another directory has that chain intact, ship from there with -r and --all")
		}
		if u.IsFault() {
			faults = errors.Join(faults, err)
		} else {
			s.Connect.Log.Warn("older chains were not sent", "target", target, "err", err, "next", fault.Next(err))
		}
	}
	return faults
}

// missingHistory returns about how many bytes all chains of a repository add to a target without a log, and whether
// there is more than one chain.
func missingHistory(ctx context.Context, repo backend.Dir, target backend.Source) (size int64, hasOlder bool,
	_ error) {
	own, err := repository.Sizes(ctx, repo)
	if err != nil {
		return 0, false, err
	}
	there, err := repository.Sizes(ctx, target) // an interrupted run has sent chains of repozo
	if err != nil {
		return 0, false, err
	}
	logged, err := repository.SizeOf(ctx, repo)
	if err != nil {
		return 0, false, err
	}

	fulls := 0
	for name, bytes := range own {
		f, isData := repository.ParseFileName(name)
		if isData && f.Kind == history.Full {
			fulls++
		}
		if isData {
			logged -= bytes
			size += reserve.Stored(bytes) - reserve.Stored(there[name])
		}
	}
	return size + max(logged, 0), fulls > 1, nil // what is left of logged is the blobs
}
