package moment_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timezone"
)

func setSite(t *testing.T, zone *time.Location, err error) {
	timezone.SetSite(func() (*time.Location, error) { return zone, err })
	t.Cleanup(func() { timezone.SetSite(nil) })
}

func TestATimeWithoutAZoneIsInThatOfTheSite(t *testing.T) {
	setSite(t, zone(t, "Europe/Berlin"), nil)
	for text, want := range map[string]string{
		"2026-07-01 10:30":    "2026-07-01T10:30+02:00",
		"before:2026-12-01":   "before:2026-12-01T00:00+01:00",
		"yesterday":           "2026-12-26T23:59+01:00",
		"12:30":               "2026-12-27T12:30+01:00",
		"13:30":               "2026-12-26T13:30+01:00",
		"2026-07-01 10:30Z":   "2026-07-01T10:30Z",
		"2026-07-01-10-30-00": "2026-07-01T10:30:00Z",
		"2026-07-01-10":       "2026-07-01T10:59Z",
		"8:00 local":          "2026-12-27T08:00+09:00",
	} {
		v, err := moment.Parse(text, now.In(zone(t, "Asia/Tokyo")))
		require.NoError(t, err, text)
		require.Equal(t, want, v.String(), text)
	}
}

func TestAChangeOfTheSitesClocksIsNamed(t *testing.T) {
	setSite(t, zone(t, "Europe/Berlin"), nil)
	_, err := moment.Parse("2026-03-29 02:30", now)
	require.ErrorContains(t, err, "the clocks of Europe/Berlin skipped this time")
	_, err = moment.Parse("2026-10-25 02:30", now)
	require.ErrorContains(t, err, "the clocks of Europe/Berlin showed this time twice")
	require.Equal(t, "give one of them: 2026-10-25T02:30+02:00 or 2026-10-25T02:30+01:00", fault.Next(err))
}

func TestTheSitesNameForItsTimeIsAccepted(t *testing.T) {
	setSite(t, zone(t, "Asia/Shanghai"), nil)
	v, err := moment.Parse("2026-12-01 10:30:00 CST", now)
	require.NoError(t, err)
	require.Equal(t, "2026-12-01T10:30:00+08:00", v.String())

	_, err = moment.Parse("2026-12-01 10:30:00 CST", now.In(zone(t, "America/Chicago")))
	require.ErrorContains(t, err, "CST is the name of several zones")
}

func TestAnUnknownZoneOfTheSiteIsNotUTC(t *testing.T) {
	setSite(t, nil, errors.New("misspelt"))
	_, err := moment.Parse("10:30", now)
	require.ErrorContains(t, err, "misspelt")
	_, err = moment.Parse("10:30 UTC", now)
	require.NoError(t, err)
}

func TestTheTextsForTheStartOfAPeriodKeepItsBeginning(t *testing.T) {
	_, err := moment.ParseStart("2026-03-06", now.In(zone(t, "Europe/Berlin")))
	require.Equal(t, "give one of them: 2026-03-06T00:00Z or 2026-03-06T00:00+01:00", fault.Next(err))
	require.ErrorContains(t, err, "from 2026-03-06 00:00 UTC")

	_, err = moment.ParseStart("03/04/2026", now)
	require.Equal(t, "give one of them: 2026-03-04T00:00Z or 2026-04-03T00:00Z", fault.Next(err))
}
