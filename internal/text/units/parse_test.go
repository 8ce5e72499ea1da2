package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/internal/testing/testkit"
)

func requireParsed[T any](t *testing.T, parse func(string) (T, error), valid map[string]T, refused map[string]string) {
	t.Helper()
	for text, want := range valid {
		got, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for text, reason := range refused {
		_, err := parse(text)
		require.ErrorContains(t, err, reason, text)
	}
}

func TestValuesAreReadAsPeopleTypeThem(t *testing.T) {
	const unclear = "minutes or months"
	requireParsed(t, ParseDuration, map[string]time.Duration{"0": 0, "1d": 24 * time.Hour, "1w": 168 * time.Hour,
		"15min": 15 * time.Minute, "15 m": 15 * time.Minute, " 2 Hours ": 2 * time.Hour, "1mo": 720 * time.Hour,
		"1.5 days": 36 * time.Hour, "1d 30m": 1470 * time.Minute, "010d": 240 * time.Hour},
		map[string]string{"": "give", "15": "give", "1,5h": "give", "1 000s": "give", "1..d": "give", "-1d": "give",
			"1M": unclear, "1y6m": unclear, "1m15d": unclear, "300y": "too long"})
	requireParsed(t, ParseAge, map[string]Age{"2w": {Days: 14}, "7 days": {Days: 7}, "1y 6m": {Years: 1, Months: 6},
		"1mo": {Months: 1}, "120min": {Hours: 2}, "1.5d": {Hours: 36}, "15min": {Minutes: 15}},
		map[string]string{"": "give", "15s": "whole minutes", "1.5y": "whole", "1h 30m": unclear, "1000000d": "long"})
	requireParsed(t, ParseBytes, map[string]int64{"10 MiB": 10 << 20, "10 GB": 1e10, "10gb": 1e10, "10Gi": 10 << 30,
		"1T": 1 << 40, "5 bytes": 5},
		map[string]string{"10Mb": "bits", "10mb/s": "bits", "1Gbit": "bits", "10%": "percentage", "1,5G": "not a",
			"1025T": "between"})
	requireParsed(t, ParsePercent, map[string]int{"50": 50, "50%": 50, "050 %": 50}, map[string]string{"0.5": "whole"})
	requireParsed(t, ParseSwitch, map[string]bool{"Yes": true, "ON": true, "T": true, "1": true, "no": false,
		"off": false, "False": false, "0": false}, map[string]string{"": "give", "2": "give"})
}

func TestTheUnitMIsClearOnlyBesideYearsOrBeforeDays(t *testing.T) {
	for text, inMonths := range map[string]string{"30m": "30mo", "6 m": "6 mo", "2h30m": "2h30mo", "1m2h": "1mo2h",
		"1d30m": "1d30mo", "1m5min": "1mo5min"} {
		require.True(t, IsUnclearAge(text), text)
		require.Equal(t, inMonths, SpellOutM(text, "mo"))
	}
	for _, text := range []string{"", "1y6m", "1m15d", "1y5m7d2h", "6mo", "30min", "6 months"} {
		require.False(t, IsUnclearAge(text), text)
	}
}

func TestEveryDurationOfGoKeepsItsMeaning(t *testing.T) {
	testkit.Check(t, 500, func(t *rapid.T) {
		text := rapid.StringMatching(`[-+]?(\d{1,5}(\.\d{0,2})?(ns|us|µs|ms|s|m|h)){1,4}`).Draw(t, "text")
		want, err := time.ParseDuration(text)
		require.NoError(t, err)
		got, err := ParseDuration(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
		got, err = ParseDuration("1 day " + strings.TrimLeft(text, "+-"))
		require.NoError(t, err)
		require.Equal(t, day+want.Abs(), got)
	})
}

func TestEveryAgeOfResticKeepsItsMeaning(t *testing.T) {
	testkit.Check(t, 500, func(t *rapid.T) {
		parts, sum := rapid.SliceOfN(rapid.StringMatching(`\d{1,6}[ymdh]`), 1, 6).Draw(t, "parts"), map[byte]int{}
		for _, part := range parts {
			n, _ := strconv.Atoi(part[:len(part)-1])
			sum[part[len(part)-1]] += n
		}
		got, err := ParseAge(strings.Join(parts, ""))
		require.NoError(t, err)
		require.Equal(t, Age{sum['y'], sum['m'], sum['d'], sum['h'], 0}, got)
	})
}

func TestEveryReleasedUnitOfSizeKeepsItsMeaning(t *testing.T) {
	for prefix, power := range map[string]float64{"": 0, "k": 1, "K": 1, "m": 2, "M": 2, "g": 3, "G": 3} {
		for suffix, base := range map[string]float64{"": 1024, "iB": 1024, "B": 1000} {
			text, want := fmt.Sprint("012.5", prefix, suffix), int64(12.5*math.Pow(base, power))
			requireParsed(t, ParseBytes, map[string]int64{text: want, text + "/s": want}, nil)
		}
	}
}
