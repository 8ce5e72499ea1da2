package moment

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timezone"
)

var (
	utcName    = pattern(`z|utc?|gmt`)
	offsetText = pattern(`(etc/)?(?:utc?|gmt)?([+-])(?:(\d\d?)(?::(\d\d))?|(\d\d)(\d\d))`)
)

// abbreviations has, for the names of standard and of summer time, the zones that people mean by them.
var abbreviations = []struct{ standard, summer, zones string }{
	{"WET", "WEST", "Europe/Lisbon"},
	{"", "BST", "Europe/London"},
	{"CET", "CEST", "Europe/Berlin"},
	{"EET", "EEST", "Europe/Athens"},
	{"MSK", "", "Europe/Moscow"},
	{"IST", "", "Asia/Kolkata Asia/Jerusalem Europe/Dublin"},
	{"", "IDT", "Asia/Jerusalem"},
	{"WAT", "", "Africa/Lagos"},
	{"CAT", "", "Africa/Maputo"},
	{"EAT", "", "Africa/Nairobi"},
	{"SAST", "", "Africa/Johannesburg"},
	{"PKT", "", "Asia/Karachi"},
	{"WIB", "", "Asia/Jakarta"},
	{"HKT", "", "Asia/Hong_Kong"},
	{"JST", "", "Asia/Tokyo"},
	{"KST", "", "Asia/Seoul"},
	{"AWST", "", "Australia/Perth"},
	{"ACST", "ACDT", "Australia/Adelaide"},
	{"ACST", "", "Australia/Darwin"},
	{"AEST", "AEDT", "Australia/Sydney"},
	{"AEST", "", "Australia/Brisbane"},
	{"NZST", "NZDT", "Pacific/Auckland"},
	{"NST", "NDT", "America/St_Johns"},
	{"AST", "ADT", "America/Halifax"},
	{"AST", "", "America/Puerto_Rico Asia/Riyadh"},
	{"EST", "EDT", "America/New_York"},
	{"CST", "CDT", "America/Chicago"},
	{"CST", "", "Asia/Shanghai"},
	{"MST", "MDT", "America/Denver"},
	{"MST", "", "America/Phoenix"},
	{"PST", "PDT", "America/Los_Angeles"},
	{"AKST", "AKDT", "America/Anchorage"},
	{"HST", "", "Pacific/Honolulu"},
}

var synonyms = map[string]string{"MEZ": "CET", "MET": "CET", "MESZ": "CEST", "MEST": "CEST"}

// inZone returns the only reading of w in a zone as it was written. The location of now is the zone of the host.
func (w written) inZone(zone string, now time.Time) (Value, error) {
	switch m := offsetText(zone); {
	case zone == "":
		return w.withoutZone(now)
	case utcName(zone) != nil:
		return only(w.in(time.UTC, now))
	case m != nil:
		return w.atOffset(m[1] != "", m[2], number(m[3]+m[5]), number(m[4]+m[6]), now)
	}
	readings, why := w.in(now.Location(), now)
	if !strings.EqualFold(zone, "local") {
		readings, why = w.inOwnZone(zone, now)
	}
	if len(readings) == 0 {
		readings, why = w.inAbbreviation(strings.ToUpper(zone), now)
	}
	if len(readings) > 0 {
		v, err := only(readings, why)
		v.Relative = true
		return v, err
	}
	location, ok := timezone.Find(zone)
	if !ok {
		return Value{}, &mistake{fmt.Sprintf("%q is no time zone", zone),
			"give the zone as UTC, as an offset such as +01:00, or by a name such as Europe/Berlin"}
	}
	return only(w.in(location, now))
}

// withoutZone returns the reading of w if no zone was written.
func (w written) withoutZone(now time.Time) (Value, error) {
	site, err := timezone.Site()
	utc, _ := w.in(time.UTC, now)
	switch {
	case w.isStamp:
		return utc[0], nil
	case site == nil && err == nil:
		local, _ := w.in(now.Location(), now)
		utc[0].local = slices.DeleteFunc(local, utc[0].isSame)
		return utc[0], nil
	case err != nil:
		return Value{}, &mistake{"it has no zone, and that of the site is not known: " + fault.Line(err),
			"correct that, or give the time with its zone, as in \"10:30 CET\""}
	}

	readings, why := w.in(site, now)
	why = strings.Replace(why, "that zone", site.String(), 1) + ", at a change of daylight saving time"
	v, err := only(readings, why)
	v.Relative = true
	return v, err
}

// inOwnZone returns the readings of w for a name that the host or the site has for its time. These come before other
// zones with that name: status and the page print them.
func (w written) inOwnZone(name string, now time.Time) (all []Value, why string) {
	for _, zone := range []*time.Location{now.Location(), timezone.SiteOr(now.Location())} {
		readings, reason := w.in(zone, now)
		readings = slices.DeleteFunc(readings, func(v Value) bool {
			return reason == skipped || !v.isCalled(name) || slices.ContainsFunc(all, v.isSame)
		})
		if len(all) == 0 {
			why = reason
		} else if len(readings) > 0 {
			why = name + " is the name of several zones"
		}
		all = append(all, readings...)
	}
	return all, why
}

func only(readings []Value, why string) (Value, error) {
	if len(readings) > 1 {
		return Value{}, &ambiguity{why, readings}
	}
	return readings[0], nil
}

func (w written) atOffset(etc bool, sign string, hours, minutes int, now time.Time) (Value, error) {
	if hours > 23 || minutes > 59 {
		return Value{}, errors.New("there is no such offset from UTC")
	}
	east := (hours*60 + minutes) * 60
	if sign == "-" {
		east = -east
	}
	readings, _ := w.in(time.FixedZone("", east), now)
	if etc && east != 0 {
		west, _ := w.in(time.FixedZone("", -east), now)
		readings = append(readings, west...)
	}
	return only(readings, "the zones Etc/GMT have the opposite sign of their offsets")
}

// inAbbreviation returns the readings of w for a name such as CET, none if it is unknown. People use the name of
// standard time all year, for what their clocks show.
func (w written) inAbbreviation(name string, now time.Time) (all []Value, why string) {
	if s, ok := synonyms[name]; ok {
		name = s
	}
	for _, a := range abbreviations {
		if name != a.standard && name != a.summer {
			continue
		}
		for zone := range strings.FieldsSeq(a.zones) {
			location, _ := time.LoadLocation(zone) // it is embedded
			readings, reason := w.in(location, now)
			i := slices.IndexFunc(readings, func(v Value) bool { return v.isCalled(name) })
			switch v := readings[0]; {
			case reason == skipped:
			case i >= 0:
				readings = readings[i : i+1]
			case name == a.summer:
				_, offset := v.Start.Zone()
				literal, _ := w.in(time.FixedZone(name, offset+3600), now)
				readings, reason = append(readings, literal...), name+" was not in force then"
			}
			if why = reason; all != nil {
				why = name + " is the name of several zones"
			}
			for _, v := range readings {
				if !slices.ContainsFunc(all, v.isSame) {
					all = append(all, v)
				}
			}
		}
	}
	return all, why
}

// Why a time has two readings in one zone.
const (
	skipped  = "the clocks of that zone skipped this time"
	repeated = "the clocks of that zone showed this time twice"
)

// in returns the readings of w in a zone: one, or two and the reason.
func (w written) in(zone *time.Location, now time.Time) (readings []Value, why string) {
	wall, notYetToday := w.wall(now.In(zone))
	v := Value{NotYetToday: notYetToday, Relative: w.year == 0, undated: w.none, rounded: w.rounded}
	if w.length == day { // it is whole, whatever the clocks did
		v.Start, v.End = firstInstant(wall, zone), firstInstant(wall.Add(day), zone)
		return []Value{v}, ""
	}
	starts, why := instants(wall, zone)
	for _, v.Start = range starts {
		v.End = v.Start.Add(w.length)
		readings = append(readings, v)
	}
	return readings, why
}

// instants returns when the clocks of a zone show a time, the earlier first. If they skip it, the instants are those
// by the offsets after and before the change.
func instants(wall time.Time, zone *time.Location) (all []time.Time, why string) {
	var others []time.Time
	for _, near := range []time.Duration{-day, day} {
		name, offset := wall.Add(near).In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual != offset {
			others = slices.Insert(others, 0, t.In(time.FixedZone(name, offset)))
		} else if !slices.ContainsFunc(all, t.Equal) {
			all = append(all, t)
		}
	}
	if all == nil {
		return others, skipped
	}
	return all, repeated
}

// firstInstant returns when a day begins.
func firstInstant(midnight time.Time, zone *time.Location) time.Time {
	all, why := instants(midnight, zone)
	if why == skipped {
		return all[1].In(zone)
	}
	return all[0]
}

func (v Value) isSame(other Value) bool { return v.Start.Equal(other.Start) && v.End.Equal(other.End) }

// isCalled reports whether the zone of a time has that abbreviation at its beginning or at its end.
func (v Value) isCalled(name string) bool {
	first, _ := v.Start.Zone()
	last, _ := v.End.Add(-1).Zone()
	return strings.EqualFold(first, name) || strings.EqualFold(last, name)
}
