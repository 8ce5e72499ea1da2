// Package timezone knows the zone of the site and the name of the zone of this host, and loads zones by their IANA
// names. The zone database is embedded, because a container or a rescue system may have none.
package timezone

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata"
)

// Load is Find for the zone of a site. It refuses a name whose meaning depends on the host, such as localtime.
func Load(name string) (*time.Location, error) {
	first, _, _ := strings.Cut(strings.ToLower(name), "/")
	zone, ok := Find(name)
	if !ok || slices.Contains([]string{"local", "localtime", "posixrules", "posix", "right"}, first) {
		return nil, fmt.Errorf("%.100q is no time zone: give an IANA name such as Europe/Berlin, America/New_York "+
			"or UTC", name)
	}
	return zone, nil
}

// Find returns the zone with a name of the zone database, which may be in lower case.
func Find(name string) (zone *time.Location, ok bool) {
	if !regexp.MustCompile(`^(?i)[a-z][a-z0-9_+-]*(/[a-z0-9_+-]+){0,2}$`).MatchString(name) {
		return nil, false
	}
	for _, spelling := range []string{name, titled(name), strings.ToUpper(name)} {
		if zone, err := time.LoadLocation(spelling); err == nil {
			return zone, true
		}
	}
	return nil, false
}

// titled returns a name with a capital at the beginning of each word.
func titled(name string) string {
	title := []byte(strings.ToLower(name))
	for i := range title {
		if i == 0 || strings.IndexByte("/_-", title[i-1]) >= 0 {
			title[i] = strings.ToUpper(string(title[i]))[0]
		}
	}
	return string(title)
}

// OfHost returns the IANA name of the zone in which this host shows its times, or an error if it has no such name.
func OfHost() (string, error) { return ofHost("/etc") }

func ofHost(etc string) (string, error) {
	file, isSet := os.LookupEnv("TZ")
	file = strings.TrimPrefix(file, ":")
	switch {
	case !isSet:
		file = filepath.Join(etc, "localtime")
	case file == "":
		return "UTC", nil
	case !filepath.IsAbs(file):
		return canonical(file)
	}

	if name, ok := linkedName(file); ok {
		return canonical(name)
	}
	data, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return "UTC", nil // as the C library and Go have it
	}
	if err != nil {
		return "", err
	}
	return nameOfCopy(file, data, filepath.Join(etc, "timezone"))
}

// linkedName returns the name of a file in the zone database, or of the one to which a link leads.
func linkedName(file string) (name string, ok bool) {
	for range 8 {
		if _, name, ok = strings.Cut(file, "zoneinfo/"); ok {
			return name, true
		}
		target, err := os.Readlink(file)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(file), target)
		}
		file = target
	}
	return "", false
}

// nameOfCopy returns the name in the file label, if that zone is the one in data. The label may be out of date.
func nameOfCopy(file string, data []byte, label string) (string, error) {
	actual, err := time.LoadLocationFromTZData(file, data)
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}

	text, _ := os.ReadFile(label) // many systems have none
	for _, name := range []string{strings.TrimSpace(string(text)), "UTC"} {
		if zone, err := Load(name); err == nil && showSameTimes(zone, actual) {
			return canonical(name)
		}
	}
	return "", fmt.Errorf("%s is no link into the zone database, and %s does not name its zone", file, label)
}

// showSameTimes reports whether two zones have had the same offsets for a year.
func showSameTimes(a, b *time.Location) bool {
	for days := range 366 {
		t := time.Now().AddDate(0, 0, -days)
		_, offsetA := t.In(a).Zone()
		_, offsetB := t.In(b).Zone()
		if offsetA != offsetB {
			return false
		}
	}
	return true
}

// canonical returns a name as a configuration should have it.
func canonical(name string) (string, error) {
	zone, err := Load(strings.TrimPrefix(strings.TrimPrefix(name, "posix/"), "right/"))
	if err != nil {
		return "", err
	}
	if zone.String() == "Etc/UTC" {
		return "UTC", nil
	}
	return zone.String(), nil
}
