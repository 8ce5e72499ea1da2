package round

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport"
)

// Outcome is how the backup and the shipment before an upkeep have ended. After the zero value, nothing is pruned.
type Outcome struct {
	IsBackedUp bool
	BackupErr  error // of the whole run; it shows whether the disk of the repository is full
	Shipped    []transport.TargetResult
	ShipErr    error // it shows which targets are full
}

// hasEverything reports whether the shipment to a target has succeeded.
func (o Outcome) hasEverything(target site.Address) bool {
	return slices.ContainsFunc(o.Shipped, func(r transport.TargetResult) bool {
		return r.Target == target.String() && r.Error == ""
	})
}

// upkeep is one pass through the jobs.
type upkeep struct {
	*Master
	after Outcome
	// prunable are the copies that get their daily prune if it is due. The audit removes those that must wait.
	prunable site.Copies
}

// newUpkeep selects the copies that are up to date or full. Neither a full disk nor a target that is down may stop the
// prunes, or the disk would never have space again.
func (m *Master) newUpkeep(after Outcome) *upkeep {
	u := &upkeep{Master: m, after: after}
	p := m.Prunes
	if p.Repository && (after.IsBackedUp || p.IsFull(m.DB.Repository, after.BackupErr)) {
		u.prunable = m.DB.CopiesAt(site.Own, m.DB.Repository.AsPath())
	}
	for _, target := range m.DB.Targets {
		if p.Targets && (after.hasEverything(target) || p.IsFull(target, after.ShipErr)) {
			u.prunable = append(u.prunable, m.DB.CopyAt(site.Target, target))
		}
	}
	return u
}

// auditCopies takes the turns of the audit that are due, also in a full copy that is about to be pruned. If another
// run is taking the turn of a copy, that copy is pruned by a later upkeep.
func (u *upkeep) auditCopies(ctx context.Context) error {
	turn := u.audit.Turn(ctx, u.prunable...)
	u.prunable = slices.DeleteFunc(u.prunable, turn.IsBusy)
	return nil
}

// fillGaps sends each copy the retained chains that the audit has found to be missing. That may take hours, so in a
// Group it follows the backups of all databases.
func (u *upkeep) fillGaps(ctx context.Context) error {
	if u.Group != nil {
		u.Group.queueFill(u.Master)
	} else {
		u.fill(ctx)
	}
	return nil
}
