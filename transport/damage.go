package transport

import (
	"context"

	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
)

// knownDamage returns the damage that a command has found in the target. No shipment repairs it: a
// file is sent only once.
func (s *shipment) knownDamage(ctx context.Context) error {
	record := finding.Open(ctx, "", s.target)
	if f, ok := record.Get(finding.DamagedRepository); ok {
		return fault.New(fault.Corrupt, "the target %s is damaged: %s", s.where, f.Problem).
			Keeping("the new increments were sent").
			Remedy("%s", fault.Run("repair", "-r", s.where, "--from", s.Repository))
	}
	if err := record.Err(); err != nil {
		s.Log.Warn("cannot determine whether the target is known to be damaged", "target", s.where, "err", err)
	} else {
		s.hint.Sound = s.storesObjects()
	}
	return nil
}
