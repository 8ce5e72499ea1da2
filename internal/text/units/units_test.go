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

func TestAMeasuredTimeKeepsItsSeconds(t *testing.T) {
	for s, want := range map[float64]string{0: "0s", 0.0351: "35ms", 2.54: "2.5s", 12.4: "12s", 301.2: "5m1s"} {
		require.Equal(t, want, Seconds(s))
	}
}

func TestComparedValuesThatDifferAreNotPrintedAsEqual(t *testing.T) {
	pair := func(a, b string) string { return a + ", " + b }
	require.Equal(t, "1.00 GiB, 2.00 GiB", pair(CompareBytes(1<<30, 2<<30)))
	require.Equal(t, "1.00 GiB, 1.00 GiB", pair(CompareBytes(1<<30, 1<<30)))
	require.Equal(t, "1073741824 B, 1073741825 B", pair(CompareBytes(1<<30, 1<<30+1)))
	require.Equal(t, "5m1s, 5m0s", pair(CompareSeconds(301.2, 300)))
	require.Equal(t, "5m0.25s, 5m0s", pair(CompareSeconds(300.25, 300)))
}
