package hints

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDurationsAreCountedByTheirLength(t *testing.T) {
	var d Durations
	for _, took := range []time.Duration{time.Millisecond, time.Second, time.Hour} {
		d.Add(took)
	}
	require.Equal(t, Durations{[7]int64{1, 1, 2, 2, 2, 2, 3}, 3601.001}, d)
}
