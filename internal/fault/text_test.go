package fault

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestATimeIsShownInTheZoneOfThisHostToo(t *testing.T) {
	defer func(was *time.Location) { time.Local = was }(time.Local)
	at := time.Date(2024, 3, 1, 23, 30, 0, 250_000_000, time.UTC)
	for _, c := range []struct {
		zone *time.Location
		want string
	}{
		{time.UTC, "2024-03-01T23:30:00.25Z"},
		{time.FixedZone("EST", -5*3600), "2024-03-01T23:30:00.25Z = 18:30:00 EST"},
		{time.FixedZone("CET", 3600), "2024-03-01T23:30:00.25Z = 2024-03-02 00:30:00 CET"},
	} {
		time.Local = c.zone
		require.Equal(t, c.want, Time(at))
		require.Equal(t, c.want, Time(at.Local()))
	}
}

func TestThingsAreCounted(t *testing.T) {
	require.Equal(t, "0 blobs, 1 blob, 2 blobs", Count(0, "blob")+", "+Count(1, "blob")+", "+Count(int64(2), "blob"))
}

func TestCountKnowsThePluralOfEntryAndOfStandby(t *testing.T) {
	require.Equal(t, "1 entry", Count(1, "entry"))
	require.Equal(t, "2 entries", Count(2, "entry"))
	require.Equal(t, "2 standbys", Count(2, "standby"))
}
