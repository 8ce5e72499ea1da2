package app

import (
	"regexp"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timezone"
)

func (c *Common) TimeZoneFlag() cli.Flag {
	return TextFlag(&c.TimeZone, "time-zone", "",
		"the site's `ZONE`, such as Europe/Berlin: for times without a zone, results and the status page")
}

// siteZone returns the zone of the option, the environment or the configuration, and nil if none has one. It applies
// also if no database is selected: 10:30 must be the same moment in all commands of a host.
func (c *Common) siteZone() (*time.Location, error) {
	if c.TimeZone != "" {
		return timezone.Load(c.TimeZone)
	}

	variable, err := Setting{Name: "time-zone"}.variable()
	if err != nil {
		return nil, err
	}
	if variable.Values != nil {
		zone, err := timezone.Load(variable.Values[0])
		return zone, variable.Invalid(err)
	}

	return zoneInFile(c.AnyFile().Path)
}

// zoneInFile returns the zone of a configuration. A command with paths needs no configuration, so a mistake in the
// file counts only if the file has a zone.
func zoneInFile(path string) (*time.Location, error) {
	if !IsRegularFile(path) {
		return nil, nil
	}

	setting := Setting{Name: "time-zone"}
	file, err := config.Read(path, SettingNames())
	if err != nil {
		if mentionsZone(path) {
			return nil, err
		}
		return nil, nil
	}
	if err := refuseZoneOfDatabase(file); err != nil {
		return nil, err
	}

	value := file.Shared[setting.Name]
	if len(value.Values) == 0 {
		return nil, nil
	}
	zone, err := timezone.Load(value.Values[0])
	if err != nil {
		return nil, Misplaced(path, setting, value, err)
	}
	return zone, nil
}

// mentionsZone reports whether a configuration that cannot be parsed may have a zone.
func mentionsZone(path string) bool {
	text, _ := durable.ReadFile(path, 1<<20) // a user who may not read the file has no configuration
	return regexp.MustCompile(`(?im)^[^#\n]*time[-_ ]?zone["']?\s*[:=]`).Match(text)
}

// refuseZoneOfDatabase returns an error if the zone is written inside a database.
func refuseZoneOfDatabase(file config.File) error {
	for _, storage := range file.Storages {
		if value := storage.Settings["time-zone"]; value.Own {
			return Misplaced(file.Path, Setting{Name: "time-zone"}, value,
				fault.New(fault.Usage, "a site has one zone for all databases").
					Remedy("move time-zone to the top level of the file"))
		}
	}
	return nil
}
