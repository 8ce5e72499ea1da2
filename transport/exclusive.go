package transport

import (
	"context"
	"errors"
	"time"

	"zodbrepl/incremental/backend"
)

const proofLasts = 24 * time.Hour

// renewProof tests the exclusive creation of a bucket again when the last test is old: an upgrade or a setting can end
// it, as versioning does in Ceph 16. A test without a result stops no backup, and is repeated by the next shipment.
func (s *shipment) renewProof(ctx context.Context) error {
	if !s.route().storesObjects() || backend.AbilitiesOf(s.target).Has(backend.IsArchive) {
		return nil
	}
	last := s.hint.ExclusiveProvenAt
	if time.Since(last).Abs() < proofLasts {
		return nil
	}
	if s.hadBackups { // otherwise prepare has just tested it
		err := backend.ProveExclusive(ctx, s.target)
		if errors.Is(err, backend.ErrNotExclusive) || ctx.Err() != nil {
			return err
		}
		s.hint.WarnOf(s.Log, "probe", err, "cannot verify that the store still has conditional writes",
			"target", s.where)
		if err != nil {
			return nil
		}
	}
	s.hint.ExclusiveProvenAt = time.Now().UTC().Truncate(time.Second)
	return nil
}
