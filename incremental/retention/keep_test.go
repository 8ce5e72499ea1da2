package retention

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

// The moments of a table are hours before the newest one, a Wednesday at 23:30.
func TestWhatAWordKeeps(t *testing.T) {
	newest := time.Date(2026, 4, 1, 23, 30, 0, 0, time.Local)
	days := func(n int) []int {
		var hours []int
		for i := range n {
			hours = append(hours, 24*i)
		}
		return hours
	}
	for _, c := range []struct {
		name  string
		keep  Keep
		hours []int
		want  []int
	}{
		{"last", Keep{Last: 2}, []int{0, 0, 1, 5}, []int{0, 1}},
		{"hourly, the newest of each", Keep{Hourly: 2}, []int{0, 0, 1, 1, 2}, []int{0, 2}},
		{"daily", Keep{Daily: 3}, days(10), []int{0, 1, 2}},
		{"weekly", Keep{Weekly: 2}, days(10), []int{0, 3}},
		{"monthly", Keep{Monthly: 2}, days(40), []int{0, 1}},
		{"words left keep the oldest", Keep{Monthly: 9}, days(10), []int{0, 1, 9}},
		{"all", Keep{Yearly: -1}, []int{0, 24 * 100, 24 * 200, 24 * 300}, []int{0, 2 - 1, 3}},
		{"within", Keep{Within: Age{Days: 2}}, days(5), []int{0, 1}},
		{"words together", Keep{Last: 1, Daily: 2}, []int{0, 1, 24, 48}, []int{0, 2}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var moments []time.Time
			for _, h := range c.hours {
				moments = append(moments, newest.Add(-time.Duration(h)*time.Hour))
			}
			var got []int
			for i, words := range keptOf(c.keep, moments) {
				if len(words) > 0 {
					got = append(got, i)
				}
			}
			require.Equal(t, c.want, got)
		})
	}
}

func TestAnAgeIsWrittenAsForRestic(t *testing.T) {
	for text, want := range map[string]Age{"14d": {Days: 14}, "1y5m7d2h": {1, 5, 7, 2, 0}, "48h": {Hours: 48}} {
		got, err := ParseAge(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"", "d", "14", "5 x", "-1d", "15s", "9999999999d"} {
		_, err := ParseAge(text)
		require.ErrorIs(t, err, fault.Usage, "%q", text)
	}
}

func TestAnAgeMayHaveMinutes(t *testing.T) {
	age, err := ParseAge("1 hour 15 minutes")
	require.NoError(t, err)
	require.Equal(t, "1h15min", age.String())
	noon := time.Date(2024, 3, 1, 12, 0, 0, 0, time.UTC)
	require.Equal(t, 75*time.Minute, noon.Sub(age.Before(noon)))
}

// The first backup with a clock that is a month or ten years ahead makes nothing old.
func TestAClockThatIsAheadDoesNotMakeTheHistoryOld(t *testing.T) {
	night := time.Date(2026, 11, 14, 3, 0, 0, 0, time.Local)
	for _, ahead := range []int{30, 3650} {
		for after := range 3 {
			var moments []time.Time // the newest first
			for n := range after + 1 {
				moments = append(moments, night.AddDate(0, 0, ahead+after-n))
			}
			for n := range 10 {
				moments = append(moments, night.AddDate(0, 0, -n))
			}
			kept := keptOf(Keep{Within: Age{Days: 14}}, moments)
			for i := range kept {
				require.NotEmpty(t, kept[i], "%d days ahead, %s", ahead, moments[i])
			}
		}
	}
	// Backups that are regular but rare become old as always.
	kept := keptOf(Keep{Within: Age{Days: 14}}, []time.Time{night, night.AddDate(0, 0, -7), night.AddDate(0, 0, -14),
		night.AddDate(0, 0, -21)})
	require.Equal(t, []int{1, 1, 0, 0}, []int{len(kept[0]), len(kept[1]), len(kept[2]), len(kept[3])})
}

func keptOf(k Keep, moments []time.Time) (kept [][]string) {
	for _, w := range k.keeps(slices.Values(moments)) {
		kept = append(kept, w.names())
	}
	return kept
}
