package recovery

import (
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// refuseForeignBlobs refuses the blob directory of another database of the configuration: the two have the same oids,
// and a pack of either removes blobs of the other. So does a pack of a copy beside the Data.fs itself. A command
// line with paths needs no configuration, and is checked only if one can be read.
func (o Options) refuseForeignBlobs(dir string) error {
	if dir == "" {
		return nil
	}
	all := o.configured()
	with := func(matches func(site.Settings) bool) (names []string) {
		for _, s := range all {
			if matches(s) {
				names = append(names, s.Name)
			}
		}
		return names
	}
	owners := with(func(s site.Settings) bool { return site.IsSamePath(s.Blobs, dir) })
	// The first of these that is in the configuration determines the database.
	for _, databases := range [][]string{
		with(func(s site.Settings) bool { return site.IsSamePath(s.Data, o.Output) }),
		with(func(s site.Settings) bool { return s.Name == o.DB.Name }),
		with(func(s site.Settings) bool { return s.Has(o.DB.Repository) }),
	} {
		if slices.ContainsFunc(databases, func(name string) bool { return slices.Contains(owners, name) }) {
			break
		}
		if len(databases) > 0 && len(owners) > 0 {
			return fault.New(fault.Usage, "%s is the blob directory of the database %s, and this recovery is "+
				"for the database %s", dir, owners[0], databases[0]).
				Remedy("give the blob directory of the database %s, or a new directory, with --blobs", databases[0])
		}
	}

	for _, s := range all {
		isCopy := o.Output != "" && !site.IsSamePath(s.Data, o.Output) && app.IsRegularFile(s.Data)
		if isCopy && site.IsSamePath(s.Blobs, dir) {
			return fault.New(fault.Usage, "%s is the blob directory of %s, and a pack of %s would remove blobs that "+
				"the site needs", dir, s.Data, o.Output).
				Remedy("give a new directory with --blobs\nto take the site back instead: %s",
					fault.Run("recover", "--in-place", "--at", "MOMENT", "--storage", s.Name))
		}
	}
	return nil
}
