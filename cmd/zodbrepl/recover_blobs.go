package main

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/node"
)

// watchedBlobs returns the blob directory that the output had as a standby, nil if there is none.
func (o *recoverOptions) watchedBlobs(ctx context.Context) *node.Blobs {
	if o.output == "" {
		return nil
	}
	st, _, _ := node.ReadState(ctx, o.output) // the recovery reports a state that cannot be read
	return st.Blobs
}

// announceComparison tells a person who waits for a recovery that the site need not wait for the rest.
func announceComparison(out *ui.Console, data string) {
	if ui.IsTerminal(out.Stderr) && !out.JSON {
		plain.Fprintf(out.Stderr, "%s is recovered, and ZEO may start now; verifying the blobs that were in place\n",
			data)
	}
}

// refuseForeignBlobs refuses the blob directory of another database of the configuration: the two have the same oids,
// and a pack of either removes blobs of the other. So does a pack of a copy beside the Data.fs itself. A command
// line with paths needs no configuration, and is checked only if one can be read.
func (o *recoverOptions) refuseForeignBlobs(dir string) error {
	if dir == "" {
		return nil
	}
	file := o.AnyFile()
	all, _ := file.Databases()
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
		with(func(s site.Settings) bool { return site.IsSamePath(s.Data, o.output) }),
		with(func(s site.Settings) bool { return s.Name == o.Storage }),
		with(func(s site.Settings) bool { return s.Has(o.DB.Repository) }),
	} {
		if slices.ContainsFunc(databases, func(name string) bool { return slices.Contains(owners, name) }) {
			break
		}
		if len(databases) > 0 && len(owners) > 0 {
			return fault.New(fault.Usage, "%s is the blob directory of the database %s in %s, and this recovery is "+
				"for the database %s", dir, owners[0], file.Path, databases[0]).
				Remedy("give the blob directory of the database %s, or a new directory, with --blobs", databases[0])
		}
	}

	for _, s := range all {
		isCopy := o.output != "" && !site.IsSamePath(s.Data, o.output) && app.IsRegularFile(s.Data)
		if isCopy && site.IsSamePath(s.Blobs, dir) {
			return fault.New(fault.Usage, "%s is the blob directory of %s, and a pack of %s would remove blobs that "+
				"the site needs", dir, s.Data, o.output).
				Remedy("give a new directory with --blobs\nto take the site back instead: %s",
					fault.Run("recover", "--in-place", "--at", "MOMENT", "--storage", s.Name))
		}
	}
	return nil
}
