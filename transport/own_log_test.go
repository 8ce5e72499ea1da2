package transport

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/sys/crashpoint"
)

// A live backup cancels the shipments to all targets when one of them has met the promotion.
func TestACancelledShipmentRecordsAllOfAPromotion(t *testing.T) {
	m, target := standard(t), t.TempDir()
	successor := m.twin()
	promoted := successor.promote()
	successor.ship(target)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := Ship(crashpoint.With(ctx, func(at string) {
		if at == "epoch closed" {
			cancel()
		}
	}), m.to(target))
	require.Error(t, err)
	require.Error(t, ctx.Err())
	require.FileExists(t, m.repo.Path(promoted.Name.Path()))
}
