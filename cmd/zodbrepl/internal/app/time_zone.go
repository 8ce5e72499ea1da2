package app

import "github.com/urfave/cli/v2"

func (c *Common) TimeZoneFlag() cli.Flag {
	return TextFlag(&c.TimeZone, "time-zone", "",
		"the site's `ZONE`, such as Europe/Berlin: for times without a zone, and for the status page; by default UTC")
}
