package auditor

import (
	"context"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/transport"
)

// Fill sends the missing chains to each copy in which a turn has found a reason for that. It may take hours, so it is
// the last step of a command.
func (a *Runner) Fill(ctx context.Context) {
	a.eachCopy(ctx, func(where site.Address) (audit.Filling, bool) {
		f, ok := a.fillings.LoadAndDelete(where.String())
		filling, _ := f.(audit.Filling)
		return filling, ok
	})
}

// FillFrom is Fill, and also tries each gap that is recorded. donors, unless it is nil, opens the sources for a copy.
func (a *Runner) FillFrom(ctx context.Context, donors func(site.Address) []backend.Place) {
	a.eachCopy(ctx, func(where site.Address) (audit.Filling, bool) {
		f, _ := a.fillings.LoadAndDelete(where.String())
		filling, _ := f.(audit.Filling)
		if donors != nil {
			filling.Donors = func() []backend.Place { return donors(where) }
		}
		known, _ := a.endings.Load(where.String())
		last, _ := known.(ending)
		return filling, last.isOpen
	})
}

// eachCopy fills the copies that have a reason. The targets come first: the repository is lost with its host.
func (a *Runner) eachCopy(ctx context.Context, reason func(site.Address) (audit.Filling, bool)) {
	all := append([]site.Address{{}}, a.Targets...)
	for n := range all {
		i := (n + 1) % len(all)
		filling, ok := reason(all[i])
		if !ok || ctx.Err() != nil {
			continue
		}
		s := a.open()
		s.Copies[i].TakesPatches = i > 0 && transport.WantsPatches(all[i].String(), a.Patches)
		s.Fill(ctx, s.Copies[i], filling)
		s.Close()
	}
}
