package round

import (
	"context"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/transport"
)

// Only a configured target gets the site's record: a command line with paths knows no policy, and a copy for one
// occasion has no master.

// recordSite updates the site's record in each target that has everything.
func (u *upkeep) recordSite(ctx context.Context) error {
	var all sync.WaitGroup
	var hintLock sync.Mutex
	for _, target := range u.DB.Targets {
		if !u.isConfigured(target) || !u.after.hasEverything(target) {
			continue
		}
		all.Go(func() {
			if place, err := transport.Open(target.String(), u.Connect); err == nil { // the shipment has opened it
				defer place.Close()
				u.recordKeeper(target, place, &hintLock).AfterShipment(ctx)
			}
		})
	}
	all.Wait()
	return nil
}

// keepSiteRecords updates the site's record in each target after its shipments, and when the settings change.
func (l *Live) keepSiteRecords(ctx context.Context) {
	var all sync.WaitGroup
	var hintLock sync.Mutex
	for _, t := range l.targets {
		if l.m.isConfigured(t.Address) {
			all.Go(func() { l.m.recordKeeper(t.Address, t.Place, &hintLock).Run(ctx, t.shipped) })
		}
	}
	all.Wait()
}

func (m *Master) recordKeeper(target site.Address, place backend.Place, hintLock *sync.Mutex) siterecord.Keeper {
	policy := func() (siterecord.Policy, error) {
		configured, err := m.DB.Retention()
		if err != nil {
			return siterecord.Policy{}, err
		}
		keep, err := m.DB.CopyAt(site.Target, target).KeepBy(configured.Keep)
		// A backup by hand without --prune-targets must not change the policy of a site that has the setting.
		prunes := m.Prunes.Targets || configured.PrunesTargets
		return siterecord.Policy{Keep: keep, Prunes: prunes, TimeZone: configured.TimeZone}, err
	}
	return siterecord.Keeper{Repository: m.Repository, Name: target.Name, Target: place, Policy: policy, Log: m.log(),
		HintLock: hintLock}
}
