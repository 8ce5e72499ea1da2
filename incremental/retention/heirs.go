package retention

import (
	"context"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// unprovenHeirs returns, for each chain that loses increments in some round, the next full backup that stays. It may
// become the only file with their retained transactions: later ones may be packed.
func (p *prune) unprovenHeirs() (heirs []repository.Increment) {
	inherits := false
	for i, c := range p.chains {
		d := p.res.Chains[i]
		stays := d.Removed < d.Increments
		if stays && inherits && !p.IgnoreDamage && !p.isNewest(i) && !slices.Contains(p.heirs, c.Stamp) {
			heirs = append(heirs, c.Increments[0])
		}
		inherits = d.Removed > 0
	}
	return heirs
}

// proveHeirs returns their first fault, by stored sizes and hashes.
func (p *prune) proveHeirs(ctx context.Context) error {
	src := p.repo.Source()
	for _, full := range p.unprovenHeirs() {
		if p.heirs = append(p.heirs, full.Stamp); p.provenRetained {
			continue
		}
		if err := heal.DataOf(full).Check(ctx, src); fault.IsDamage(err) {
			return p.damagedRetained(backend.Damaged(src.String(), err))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// damagedRetained returns the refusal for a fault in a chain that stays.
func (p *prune) damagedRetained(found error) error {
	return fault.New(nil, "a retained chain is damaged, and the expired chains may be the last good backups").
		Because(found).
		Remedy("for the damaged files and their repair: %s\n"+giveUp, fault.Run("verify", "-r", p.repo.Source()))
}
