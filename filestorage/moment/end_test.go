package moment_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
)

func TestAnEndWithoutADateFollowsItsBeginning(t *testing.T) {
	for _, c := range [][3]string{
		{"11:50", "12:30", "2026-12-27T12:30Z"},
		{"23:00", "1:00", "2026-12-27T01:00Z"},
		{"13:00", "14:00", "2026-12-26T14:00Z"},
		{"2026-12-01 8:50:30", "8:50", "2026-12-01T08:50Z"},
		{"2026-12-01 8:50", "8:49", "2026-12-02T08:49Z"},
		{"2026-12-01", "before:9:00", "before:2026-12-01T09:00Z"},
		{"2026-10-25 12:00", "2:30 Europe/Berlin", "2026-10-26T02:30+01:00"}, // the one before was shown twice
		{"2026-12-01", "today 9:00", "2026-12-27T09:00Z"},
	} {
		from, _, err := parseSpan(c[0], now)
		require.NoError(t, err)
		v, err := moment.ParseEnd(c[1], from, now)
		require.NoError(t, err, c)
		require.Equal(t, c[2], v.String(), c)
		require.False(t, v.NotYetToday, c)
	}
	from, _, _ := parseSpan("2026-12-01 9:00", now)
	_, err := moment.ParseEnd("9:00:00", from+1<<32, now.In(zone(t, "America/New_York")))
	require.Equal(t, "give one of them: 2026-12-02T09:00:00Z or 2026-12-02T09:00:00-05:00", fault.Next(err))
}
