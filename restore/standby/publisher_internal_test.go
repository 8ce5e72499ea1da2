package standby

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
)

// replacingBucket creates a name however often it is asked to.
type replacingBucket struct{ backend.Dir }

func (replacingBucket) Create(context.Context, string, []byte) error { return nil }

func (replacingBucket) Abilities() backend.Abilities {
	return backend.StoresObjects | backend.CanCreateExclusively
}

func TestAPromotionDoesNotTrustAnEarlierProbeOfABucket(t *testing.T) {
	p := &publisher{source: &source{place: replacingBucket{backend.Dir(t.TempDir())}}, proven: true}
	require.ErrorIs(t, p.publish(t.Context(), nil), backend.ErrNotExclusive)
}
