package olderchains

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

// openDonors opens the copies besides one: the repository, and with a configuration the others of the site.
func (s Sender) openDonors(ctx context.Context, target site.Address) []backend.Place {
	var donors []backend.Place
	if !target.Is(s.DB.Repository) {
		donors = append(donors, s.Repository)
	}
	if s.DB.Configured.Repository.Name == "" {
		return donors
	}
	for _, where := range s.DB.Fallbacks(ctx, app.ShortPatience).Addresses() {
		// The directory that a master would follow as a standby need not exist yet.
		isOptional := where.Dir != "" && !slices.ContainsFunc(s.DB.Configured.Targets, where.Is)
		if where.LeadsTo(target) || isOptional && !app.IsPresent(where.Dir) {
			continue
		}
		if place, err := s.openDonor(ctx, where, s.DB.AsConfigured(where)); err != nil {
			s.warnOfUnread(target, err)
		} else {
			donors = append(donors, place)
		}
	}
	return donors
}

// openTypedDonors opens the copies of the command line besides one. The option key replaces the key in a URL.
func (s Sender) openTypedDonors(ctx context.Context, target site.Address) []backend.Place {
	donors := s.openDonors(ctx, target)
	for _, where := range s.DB.Targets {
		if where.LeadsTo(target) {
			continue
		}
		if place, err := s.openDonor(ctx, s.DB.AsSource(where), where); err != nil {
			s.warnOfUnread(target, err)
		} else {
			donors = append(donors, place)
		}
	}
	return donors
}

// openDonor opens a copy with the key of the command line, or else as it is configured: it may have another key pair.
func (s Sender) openDonor(ctx context.Context, where, configured site.Address) (backend.Place, error) {
	to := s.Connect
	to.MayBegin = true // a new target has no chains
	if configured.Key != "" && configured.Key != where.Key {
		place, err := transport.Open(where.String(), to)
		if err != nil {
			return nil, err
		}
		if _, err := place.List(ctx, history.Dir); err == nil {
			return place, nil
		}
		place.Close()
	}
	return transport.Open(configured.String(), to)
}

func (s Sender) warnOfUnread(target site.Address, err error) {
	s.Connect.Log.Warn("a copy cannot be read, so the target may still be missing older chains", "target", target,
		"err", err, "next", fault.Next(err))
}
