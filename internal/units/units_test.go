package units

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestASizeHasTheLargestUnitThatItFills(t *testing.T) {
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1 << 10: "1.0 KiB", 3 << 19: "1.5 MiB",
		1 << 30: "1.00 GiB", 1 << 40: "1024.00 GiB"} {
		require.Equal(t, want, Bytes(n))
	}
}

func TestADurationHasOneUnit(t *testing.T) {
	const day = 24 * time.Hour
	for d, want := range map[time.Duration]string{0: "0s", 119 * time.Second: "119s", 2 * time.Minute: "2m",
		47 * time.Hour: "47h", 2 * day: "2 days", 14 * day: "2 weeks", 63 * day: "2 months", 800 * day: "2 years"} {
		require.Equal(t, want, Duration(d))
	}
}
