package app

import (
	"cmp"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/retention"
)

// RetentionSettings are the settings of RetentionOptions.
const RetentionSettings = " keep-last keep-hourly keep-daily keep-weekly keep-monthly keep-yearly keep-within " +
	"cut-chains quarantine-age"

// RetentionOptions say what a prune keeps.
type RetentionOptions struct {
	keep                      retention.Keep // without Within
	keepWithin, quarantineAge Optional
	cutChains                 bool
}

// KeepFlags are the flags that select the recovery points.
func (o *RetentionOptions) KeepFlags() []cli.Flag {
	word := func(to *int, name, what string) cli.Flag {
		return IntFlag(to, "keep-"+name, 0, "keep "+what+"; -1: all")
	}
	return []cli.Flag{
		word(&o.keep.Last, "last", "the newest `N` recovery points"),
		word(&o.keep.Hourly, "hourly", "the newest recovery point of each of the last `N` hours that have one"),
		word(&o.keep.Daily, "daily", "one recovery point a day for `N` days"),
		word(&o.keep.Weekly, "weekly", "one recovery point a week for `N` weeks"),
		word(&o.keep.Monthly, "monthly", "one recovery point a month for `N` months"),
		word(&o.keep.Yearly, "yearly", "one recovery point a year for `N` years"),
		OptionalFlag(&o.keepWithin, "keep-within",
			"keep all recovery points within `AGE` of the newest: 14d, 2w, 1y6mo"),
		BoolFlag(&o.cutChains, "cut-chains",
			"also remove the deltas after the last retained recovery point of a chain"),
	}
}

// QuarantineFlag is the flag for the files in quarantine.
func (o *RetentionOptions) QuarantineFlag() cli.Flag {
	return OptionalFlag(&o.quarantineAge, "quarantine-age",
		"also remove files that have been in quarantine for `AGE`: 90d. By default they are kept")
}

// Retention parses the options.
func (o *RetentionOptions) Retention() (r site.Retention, err error) {
	r = site.Retention{Keep: o.keep, CutChains: o.cutChains}
	r.Unclear = cmp.Or(unclearAge("keep-within", o.keepWithin.Text),
		unclearAge("quarantine-age", o.quarantineAge.Text))
	if o.keepWithin.Given {
		r.Keep.Within, err = retention.ParseAge(o.keepWithin.Text)
	}
	if err == nil && o.quarantineAge.Given {
		r.QuarantineAge, err = retention.ParseAge(o.quarantineAge.Text)
	}
	return r, err
}

// PruneTargetsFlag is the flag of a command that ships.
func PruneTargetsFlag(prunes *bool) cli.Flag {
	return BoolFlag(prunes, "prune-targets", "then remove old chains from the targets as zodbrepl prune "+
		"does, once a day. A target may have its own retention policy: sftp://bms2/x?keep-daily=7")
}

// retentionReader returns site.Site.ReadRetention for the databases of a host.
func retentionReader(command string, host *Host) func(database string) (site.Retention, error) {
	return func(database string) (site.Retention, error) {
		var o RetentionOptions
		var shared Common
		var from *ConfigFile
		if database != "" {
			from = host.FileOf(database)
		}
		flags := append(o.KeepFlags(), o.QuarantineFlag(), PruneTargetsFlag(&shared.PruneTargets),
			shared.TimeZoneFlag())
		const names = "prune-targets time-zone" + RetentionSettings
		if err := readSettings(command, from, database, names, flags); err != nil {
			return site.Retention{}, err
		}

		r, err := o.Retention()
		r.PrunesTargets = shared.PruneTargets
		r.TimeZone = shared.TimeZone
		return r, err
	}
}
