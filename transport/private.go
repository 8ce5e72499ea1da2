package transport

import (
	"context"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/transport/sftp"
)

// beginPrivately is [repository.BeginPrivately] for a target without backups. An encrypted target needs no protection,
// and a bucket has no modes.
func beginPrivately(ctx context.Context, s *shipment) error {
	if backend.AbilitiesOf(s.target).Has(backend.IsEncrypted) {
		return nil
	}
	if remote, ok := backend.StorageOf(s.target).(*sftp.Target); ok {
		return sftp.KeepPrivate(ctx, remote)
	}
	at, q, _ := parse(s.where) // the target is open, so the name is valid
	if at.dir == "" {
		return nil
	}
	limit := timeout.Limit{Where: s.target, After: q.apply(s.Connect).withDefaults().WriteTimeout}
	return timeout.Do(ctx, limit, func() error {
		return repository.BeginPrivately(ctx, backend.Dir(at.dir), string(s.Repository))
	})
}
