package moment_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/internal/text/units"
)

var now = time.Date(2026, 12, 27, 12, 0, 0, 0, time.UTC)

func zone(t require.TestingT, name string) *time.Location {
	location, err := time.LoadLocation(name)
	require.NoError(t, err)
	return location
}

func parseSpan(s string, now time.Time) (first, last filestorage.TID, err error) {
	v, err := moment.ParseBound(s, now)
	first, last = v.Span()
	return first, last, err
}

func TestTimes(t *testing.T) {
	const day, minute, second, exact = 24 * time.Hour, time.Minute, time.Second, time.Nanosecond
	for _, c := range []struct {
		start  string // in UTC
		length time.Duration
		texts  []string
	}{
		{"2026-12-25 00:00:00", day, []string{"2026-12-25", "25.12.2026", "25. 12. 2026", "2026/12/25", "25/12/2026",
			"12/25/2026", "25-12-2026", "20261225", "25 Dec 2026", "25 december", "Dec 25, 2026", "25.12.",
			" 2026-12-25\n", "2026-12-25 UTC", "Friday, 25 December 2026"}},
		{"2026-04-03 00:00:00", day, []string{"03.04.2026", "3.4.2026", "2026-4-3"}},
		{"2026-04-04 00:00:00", day, []string{"04/04/2026"}},
		{"2025-12-31 00:00:00", day, []string{"31 Dec"}},
		{"2024-02-29 00:00:00", day, []string{"29 Feb"}},
		{"2026-12-27 00:00:00", day, []string{"today", "Today UTC"}},
		{"2026-12-26 00:00:00", day, []string{"yesterday"}},
		{"2026-12-22 00:00:00", day, []string{"last tuesday", "Tuesday", "last Tue UTC", "tues"}},
		{"2026-12-22 13:00:00", minute, []string{"last tuesday 14:00 CET", "Tuesday at 13:00", "tue, 1:00 pm"}},
		{"2026-12-27 00:00:00", day, []string{"sunday"}},
		{"2026-12-20 00:00:00", day, []string{"last sunday"}},
		{"2026-12-20 14:00:00", minute, []string{"sunday 14:00"}},
		{"2026-12-25 23:00:00", day, []string{"yesterday CET", "26.12.2026 +01:00"}},
		{"2026-03-28 23:00:00", 23 * time.Hour, []string{"2026-03-29 Europe/Berlin", "2026-03-29 CEST"}},
		{"2026-10-24 22:00:00", 25 * time.Hour, []string{"2026-10-25 CET"}},
		{"2026-09-06 04:00:00", 23 * time.Hour, []string{"2026-09-06 America/Santiago"}}, // it has no midnight
		{"2026-12-25 08:00:00", time.Hour, []string{"2026-12-25-08", "2026-12-25-09 CET"}},
		{"2026-12-27 08:31:00", minute, []string{"8:31", "08:31", "today 8:31", "9:31 CET", "8:31am", "8:31Z"}},
		{"2026-12-26 14:00:00", minute, []string{"yesterday 14:00", "yesterday at 2:00 PM", "14:00",
			"yesterday 15:00 Europe/Berlin", "26 Dec 14:00"}},
		{"2026-12-27 00:05:00", minute, []string{"12:05 am"}},
		{"2026-12-25 18:31:00", minute, []string{"2026-12-25 18:31", "2026-12-25-18-31", "2026-12-25  18:31 utc",
			"2026-12-25 19:31 CET", "2026-12-25 19:31 MEZ", "2026-12-25 19:31 europe/berlin", "2026-12-25 19:31+01",
			"2026-12-25 19:31 +0100", "2026-12-25T19:31+01:00", "2026-12-25 19:31 GMT+1",
			"25.12.2026, 19:31 UTC+01:00",
			"2026-12-25 15:31 GMT-3", "2026-12-25 13:31 EST", "2026-12-25 13:31 america/new_york",
			"2026-12-26 00:01 +0530", "2026-12-25 11:31 MST", "20261225T1831Z", "2026-12-25 18:31 Etc/GMT"}},
		{"2026-07-01 17:31:00", minute, []string{"2026-07-01 19:31 CET", "2026-07-01 19:31 CEST",
			"2026-07-01 19:31 Europe/Berlin", "2026-07-01 18:31 GMT+1", "2026-07-01 18:31 BST"}},
		{"2026-10-25 00:30:00", minute, []string{"2026-10-25 02:30 CEST"}},
		{"2026-10-25 01:30:00", minute, []string{"2026-10-25 02:30 CET"}},
		{"2026-12-25 18:31:07", second, []string{"2026-12-25 19:31:07 CET (41h ago)",
			"2026-12-25 18:31:07 UTC (in 5s)",
			"2026-12-25T18:31:07Z = 19:31:07 CET", "2026-12-25T18:31:07Z = 2026-12-26 00:01:07 IST", "@1798223467",
			"Fri Dec 25 19:31:07 CET 2026", "Fri Dec 25 18:31:07 2026", "Fri, 25 Dec 2026 18:31:07 GMT",
			"25/Dec/2026:19:31:07 +0100", "Dec 25 18:31:07", "Fri 2026-12-25 19:31:07 CET"}},
		{"2026-12-25 18:31:07.25", exact, []string{"2026-12-25 18:31:07,250", "2026/12/25 19:31:07.250000 GMT+1",
			"@1798223467.25", "2026-12-25T18:31:07.250000000Z = 19:31:07 CET"}},
		{"2026-12-27 12:00:00", exact, []string{"now", "0s ago"}},
		{"2026-12-27 10:00:00", exact, []string{"2 hours ago", "2h ago", "120m ago", "1 hour and 60 minutes ago"}},
		{"2026-12-27 10:30:00", exact, []string{"1h30m ago", "1.5 hours ago"}},
		{"2026-12-20 12:00:00", exact, []string{"a week ago", "7 days ago"}},
		{"2025-10-27 12:00:00", exact, []string{"14 months ago", "1 year 2 months ago"}},
	} {
		for _, text := range c.texts {
			v, err := moment.Parse(text, now)
			require.NoError(t, err)
			require.Equal(t, c.start, v.Start.UTC().Format("2006-01-02 15:04:05.999"), text)
			require.Equal(t, c.length, v.End.Sub(v.Start), text)
			first, _ := v.Span()
			_, before, err := parseSpan("before:"+text, now)
			require.NoError(t, err)
			require.Less(t, before, first, text)
			require.WithinDuration(t, v.Start, before.Time(), 2*time.Microsecond, text)
		}
	}
}

func TestAMonthAgoIsInTheMonthBefore(t *testing.T) {
	v, err := moment.Parse("1 month ago", time.Date(2026, 3, 31, 9, 0, 0, 0, time.UTC))
	require.NoError(t, err)
	require.Equal(t, "2026-02-28 09:00:00", v.Start.Format(time.DateTime))
}

func TestATimeHasComeAlthoughTheClocksWereSetBackSince(t *testing.T) {
	setBack := time.Date(2026, 10, 25, 1, 5, 0, 0, time.UTC) // 02:05 CET
	for _, text := range []string{"02:59 CEST", "25 Oct 02:59 CEST"} {
		v, err := moment.Parse(text, setBack)
		require.NoError(t, err)
		require.Equal(t, "2026-10-25T02:59+02:00", v.String())
	}
}

func TestTIDs(t *testing.T) {
	for tid, texts := range map[filestorage.TID][]string{
		0x040f2a5c27202422: {"040f2a5c27202422", "0x040F2A5C27202422", "0x40f2a5c27202422", "0x40f2a5c27202422L",
			"40f2a5c27202422", "tid=040f2a5c27202422", "292499076084147234", "292499076084147234L",
			`b'\x04\x0f*\\\' $"'`, `'\x04\x0f*\\\' $"'`, ` b'\x04\x0f*\\\' $"' `, "BA8qXCcgJCI=", "b'BA8qXCcgJCI='",
			"bBA8qXCcgJCI=", "QkE4cVhDY2dKQ0k9"},
		0x03f6ed360a0d2720: {`b"\x03\xf6\xed6\n\r' "`, `b\x03\xf6\xed6\n\r' `, `\x03\xf6\xed6\n\r' `},
		0x03f6ed3600000000: {"0x03f6ed3600000000 2024-03-01 10:30:00.000000"},
		0x03f6ed36ffffffff: {"0x03f6ed36ffffffff 2024-03-01 10:30:60.000000"},
		0x0400000000000012: {"0400000000000012"}, // not decimal
		1 << 63:            {"8000000000000000"},
	} {
		for _, text := range texts {
			v, err := moment.Parse(text, now)
			require.NoError(t, err)
			require.Equal(t, tid, v.TID, text)
			first, last, err := parseSpan("before:"+text, now)
			require.NoError(t, err)
			require.Equal(t, []filestorage.TID{tid - 1, tid - 1}, []filestorage.TID{first, last}, text)
		}
	}
}

func TestBeforeATimeThatZODBHasRoundedUpIsBeforeItsTransaction(t *testing.T) {
	tid := filestorage.TIDFromTime(time.Date(2026, 12, 25, 18, 31, 7, 123456700, time.UTC))
	_, last, err := parseSpan("before:2026-12-25 18:31:07.123457", now)
	require.NoError(t, err)
	require.Less(t, last, tid)
}

func TestNamesAndTheNewestMoment(t *testing.T) {
	for text, want := range map[string]moment.Value{
		"latest":                     {Latest: true},
		"before:latest":              {Latest: true, Before: true},
		"name:before-upgrade":        {Name: "before-upgrade"},
		"Before: Name: größer  2026": {Name: "größer 2026", Before: true},
		"name:before:8:31":           {Name: "before:8:31"},
	} {
		v, err := moment.Parse(text, now)
		require.NoError(t, err)
		require.Equal(t, want, v)
		_, _, err = parseSpan(text, now)
		require.ErrorContains(t, err, "only a tid or a time")
	}
}

func TestAnAmbiguousTimeIsRefusedWithItsReadings(t *testing.T) {
	for text, want := range map[string][2]string{
		"03/04/2026":                     {"day and month", "2026-03-04T23:59Z or 2026-04-03T23:59Z"},
		"before:03-04-2026":              {"day and month", "before:2026-03-04T00:00Z or before:2026-04-03T00:00Z"},
		"2026-10-25 02:30 Europe/Berlin": {"twice", "2026-10-25T02:30+02:00 or 2026-10-25T02:30+01:00"},
		"2026-03-29 02:30 Europe/Berlin": {"skipped", "2026-03-29T02:30+02:00 or 2026-03-29T02:30+01:00"},
		"2026-03-29 02:30 CET":           {"skipped", "2026-03-29T02:30+02:00 or 2026-03-29T02:30+01:00"},
		"2026-12-25 08:31 CEST":          {"not in force", "2026-12-25T08:31+01:00 or 2026-12-25T08:31+02:00"},
		"2026-12-25 08:31 CST":           {"several zones", "2026-12-25T08:31-06:00 or 2026-12-25T08:31+08:00"},
		"2026-07-01 08:31 MST":           {"several zones", "2026-07-01T08:31-06:00 or 2026-07-01T08:31-07:00"},
		"2026-12-25 08:31 Etc/GMT+1":     {"opposite sign", "2026-12-25T08:31+01:00 or 2026-12-25T08:31-01:00"},
	} {
		_, err := moment.Parse(text, now)
		require.ErrorIs(t, err, fault.Usage, text)
		require.ErrorContains(t, err, want[0])
		require.Equal(t, "give one of them: "+want[1], fault.Next(err))
		require.True(t, moment.Resembles(text, now))
	}
}

func TestAMistakeIsNamed(t *testing.T) {
	for text, want := range map[string]string{
		"0x2a":                                "perhaps the oid",
		`b'\x00\x00\x00\x00\x00\x00\x00*'`:    "perhaps the oid",
		"0x040f2a5c2720242":                   "of the year 1907",
		"29249907613618281":                   "of the year 1912",
		"0x040f2a5c272024221":                 "of the year",
		"0x1040f2a5c27202422":                 "too large",
		"0000000000000000":                    "tid 0",
		"before:0000000000000001":             "that old",
		"1899-12-31":                          "that old",
		"200 years ago":                       "that old",
		`bx04x0fx2ax5cx27x20x24x22`:           "removed the backslashes",
		`b'\x04\x0f*\x01\x02'`:                "this has 5",
		`b'\x04\x0f*\ abcd'`:                  "the shell may have changed",
		"1798223467":                          "give @1798223467",
		"@1798223467000":                      "not milliseconds",
		"25.12.26":                            "four digits",
		"2026-02-30":                          "no day 2026-02-30",
		"13/13/2026":                          "no day",
		"0000-01-01":                          "no day",
		"24:00":                               "no such time of day",
		"13:00 pm":                            "no such time of day",
		"8:31 +24:00":                         "no such offset",
		"8:31 Europe/Bonn":                    `"Europe/Bonn" is no time zone`,
		"8:31 Europe":                         "no time zone",
		"2 moons ago":                         "no unit",
		"name:":                               "name is missing",
		"2026-12-25T18:31:07Z = 19:30:07 CET": "differ",
		"0x03f6ed3600000000 2024-03-01 10:29:00.000000": "not that of the tid",
	} {
		_, err := moment.Parse(text, now)
		require.ErrorIs(t, err, fault.Usage, text)
		require.Contains(t, fault.Explain(err), want)
		require.True(t, moment.Resembles(text, now), text)
	}
}

func TestAShellCommandDoesNotResembleAMoment(t *testing.T) {
	for _, text := range []string{"", " ", "true", "sync", "mountpoint -q /var/backups", "systemctl stop zeo", "date",
		"/usr/local/bin/fence", "sleep 10", "echo now", "at 8:31", "logger backup at 8:31", "exit 1", "./2026-12-25",
		"echo 2 hours ago", `\mount /mnt`, "test a = b", "prepareforbackup", "a=1", "before:before:now", "x0"} {
		require.False(t, moment.Resembles(text, now), text)
	}
}

func TestATimeWithoutAZoneIsRefusedUnlessTheHostIsInUTC(t *testing.T) {
	for _, c := range []struct{ host, text, want, local string }{
		{"Europe/Berlin", "2026-12-25 19:31", "2026-12-25T19:31Z", "[2026-12-25T19:31+01:00]"},
		{"Europe/Berlin", "before:2026-07-01 19:31", "before:2026-07-01T19:31Z", "[before:2026-07-01T19:31+02:00]"},
		{"Europe/Berlin", "2026-07-01-19-31", "2026-07-01T19:31Z", "[]"},
		{"Europe/Berlin", "12:31", "2026-12-26T12:31Z", "[2026-12-27T12:31+01:00]"},
		{"Europe/Berlin", "yesterday", "2026-12-26T23:59Z", "[2026-12-26T23:59+01:00]"},
		{"Europe/Berlin", "2026-10-25 02:30", "2026-10-25T02:30Z", "[2026-10-25T02:30+02:00 2026-10-25T02:30+01:00]"},
		{"Pacific/Auckland", "today", "2026-12-27T23:59Z", "[2026-12-28T23:59+13:00]"},
		{"Europe/London", "2026-12-25 19:31", "2026-12-25T19:31Z", "[]"},
		{"Europe/Berlin", "2026-12-25 19:31 UTC", "2026-12-25T19:31Z", "[]"},
		{"Europe/Berlin", "2026-12-25 19:31 local", "2026-12-25T19:31+01:00", "[]"},
		{"Europe/Berlin", "2 hours ago", "2026-12-27T10:00:00.000000000Z", "[]"},
		{"Asia/Shanghai", "2026-12-25 19:31 CST", "2026-12-25T19:31+08:00", "[]"},
		{"Africa/Algiers", "2026-07-01 19:31 CET", "2026-07-01T19:31+01:00", "[]"},
	} {
		v, err := moment.Parse(c.text, now.In(zone(t, c.host)))
		if c.local != "[]" {
			require.ErrorIs(t, err, fault.Usage, c.text)
			require.Equal(t, "["+c.want+" "+c.local[1:], fmt.Sprint(moment.ZoneReadings(err)), c.text)
			continue
		}
		require.NoError(t, err)
		require.Equal(t, c.want, v.String(), c.text)
	}
}

func TestWhatIsPrintedParsesBack(t *testing.T) {
	hosts := []string{"UTC", "Europe/Berlin", "Europe/Dublin", "Europe/London", "Africa/Algiers", "Africa/Casablanca",
		"America/Sao_Paulo", "America/Havana", "America/Phoenix", "Asia/Kolkata", "Asia/Kathmandu", "Asia/Manila",
		"Australia/Lord_Howe", "Pacific/Kiritimati", "Pacific/Guam"}
	defer func(was *time.Location) { time.Local = was }(time.Local)
	testkit.Check(t, 500, func(t *rapid.T) {
		time.Local = zone(t, rapid.SampledFrom(hosts).Draw(t, "host"))
		at := time.Unix(rapid.Int64Range(1.45e9, 2e9).Draw(t, "second"), rapid.Int64Range(1, 1e9-1).Draw(t, "ns"))
		if _, change := at.ZoneBounds(); !change.IsZero() && change.Year() < 2037 && rapid.Bool().Draw(t, "change") {
			at = change.Add(time.Duration(rapid.Int64Range(-7200e9, 7200e9).Draw(t, "off")))
		}
		tid := filestorage.TIDFromTime(at)
		at = tid.Time().Local()
		age := time.Duration(rapid.Int64Range(0, 11*3600e9).Draw(t, "age"))
		raw := binary.BigEndian.AppendUint64(nil, uint64(tid))
		for _, text := range []string{
			tid.String(), fmt.Sprint(uint64(tid)), fmt.Sprintf("%#x", uint64(tid)),
			base64.StdEncoding.EncodeToString(raw), fault.Time(at), fault.Time(at.Truncate(time.Second)),
			at.UTC().Format("2006-01-02T15:04:05.000000000Z") + fault.LocalTime(at),
			at.Format("2006-01-02 15:04:05 MST") + " (" + units.Duration(age) + " ago)",
			at.UTC().Format("2006-01-02-15-04-05"), at.Format("2 Jan 15:04 MST"), at.Format("15:04:05 MST"),
		} {
			v, err := moment.Parse(text, at.Add(age))
			require.NoError(t, err)
			first, last := v.Span()
			require.True(t, first <= tid && tid <= last, "%s: %s is not in %s to %s", text, tid, first, last)
			requireRepeatable(t, v)
			v.Before = true
			requireRepeatable(t, v)
		}
	})
}

// requireRepeatable checks that the text of a value selects the same recovery point on another host and day.
func requireRepeatable(t require.TestingT, v moment.Value) {
	again, err := moment.Parse(v.String(), now.AddDate(3, 1, 1).In(zone(t, "America/St_Johns")))
	require.NoError(t, err)
	require.Equal(t, v.Name, again.Name)
	if v.HasTIDs() {
		_, want := v.Span()
		_, got := again.Span()
		require.Equal(t, want, got, v.String())
	}
}

func FuzzParse(f *testing.F) {
	for _, s := range []string{"", "latest", "before:name:x", "0x40f2a5c27202422", `b'\x04\x0f*\\\' $"'`,
		"BA8qXCcgJCI=", "2024-03-01-10-30", "25.12.2026 8:31 Europe/Berlin", "03/04/2026",
		"1 year 2 months ago", "@1798223467.25",
		"2026-12-25T18:31:07Z = 19:31:07 CET", "Fri Dec 25 19:31:07 CET 2026", "1900-01-01 Europe/Amsterdam",
		"9999-12-31", strings.Repeat("1s", 600) + " ago"} {
		f.Add(s)
	}
	host := now.In(zone(f, "Europe/Berlin"))
	f.Fuzz(func(t *testing.T, s string) {
		v, err := moment.Parse(s, host)
		if err != nil {
			require.ErrorIs(t, err, fault.Usage)
			require.NotEmpty(t, fault.Next(err))
			return
		}
		if _, last := v.Span(); v.HasTIDs() {
			require.NotZero(t, last, "0 is the newest moment")
		}
		requireRepeatable(t, v)
	})
}
