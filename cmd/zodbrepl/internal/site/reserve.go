package site

import (
	"cmp"
	"slices"

	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/internal/text/units"
)

// Reserve returns what this host has of the database on its disks. The site needs its reserve also if the command
// does not select it. A min-free that is not valid counts as not set: check reports it, and no backup fails.
func (d Database) Reserve() reserve.Site {
	configured := d.Configured
	if d.of.Selected == nil {
		all, _ := d.Site.Databases() // a command with paths needs no configuration
		isIt := func(s Settings) bool { return s.Has(d.Repository) || IsSamePath(s.Data, d.Data) }
		if i := slices.IndexFunc(all, isIt); i >= 0 {
			configured = all[i]
		}
	}

	site := reserve.Site{Data: cmp.Or(d.Data, configured.Data), Blobs: cmp.Or(d.Blobs, configured.Blobs)}
	if bytes, err := units.ParseBytes(cmp.Or(d.Site.EnvMinFree, configured.MinFree, "unset")); err == nil {
		site.MinFree = &bytes
	}
	for _, a := range slices.Concat(d.Addresses(), configured.Addresses()) {
		if a.Dir != "" {
			site.Copies = append(site.Copies, a.Dir)
		}
	}
	return site
}
