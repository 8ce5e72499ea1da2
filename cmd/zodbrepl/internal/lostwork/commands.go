package lostwork

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/period"
)

// ItemOptions returns the options that select an item: by its path if that leads to it, and else by its oid.
func ItemOptions(item browse.Item, hadPath bool) []any {
	if hadPath {
		return []any{"--path", graph.Typable(item.Path)}
	}
	return []any{"--oid", fmt.Sprintf("%#x", uint64(item.OID))}
}

// LastMoment returns the value of --at for the last state of a removed item. removal is nil, or empty, if no backup
// has that transaction; last is then the last recovery point that has the item.
func LastMoment(removal *browse.Change, last filestorage.TID) string {
	if removal == nil || removal.TID == 0 {
		return last.String()
	}
	return "before:" + removal.TID.String()
}

// ExportName returns a name for the export of an item that no other item gets.
func ExportName(item browse.Item) string {
	return browse.SafeFileName(item.Name, fmt.Sprintf("-%x.zexp", uint64(item.OID)))
}

// ExportCommand returns the command that exports a removed item as it was at a moment.
func ExportCommand(item browse.Item, hadPath, hasParent bool, at string) fault.Command {
	c := fault.Run("export", ItemOptions(item, hadPath)...)
	if hasParent {
		c = c.With("--cut-parents")
	}
	return c.With("--at", at, "-o", ExportName(item))
}

// LastStateOptions returns the options that select the last state of an item.
func LastStateOptions(it period.ChangedItem) []any {
	which := ItemOptions(it.Item, it.HadPath)
	if it.Kind != browse.Deleted {
		return which
	}
	return append(which, "--at", LastMoment(it.LastChange, it.LastTID))
}

// exportOf returns the command that exports the last state of an item.
func exportOf(it period.ChangedItem) fault.Command {
	return fault.Run("export", LastStateOptions(it)...).With("--cut-parents", "-o", ExportName(it.Item))
}

// CommandsFor returns the commands that get an item out of a saved file. source are the options that read the file.
func CommandsFor(it period.ChangedItem, source []any) (all []RowCommand) {
	for _, c := range commandsFor(it) {
		all = append(all, RowCommand{Command: c, Line: c.With(source...).String()})
	}
	return all
}

func commandsFor(it period.ChangedItem) (all []fault.Command) {
	which := LastStateOptions(it)
	for _, f := range it.Files {
		dump := fault.Run("dump", which...)
		if len(it.Files) > 1 || it.HasMembers {
			dump = dump.With("--field", f.Field)
		}
		all = append(all, dump.With("-o", f.Name))
	}
	// The import of a folder or a tool that the new master has too would replace the work that was done there since.
	if it.Kind != browse.Created && (it.HasMembers || it.IsTool) || it.Path == "/" {
		return append(all, fault.Run("show", which...))
	}
	return append(all, exportOf(it))
}

// AddCommands gives each item the lines of CommandsFor.
func AddCommands(work *period.Work, source []any) {
	for i, it := range work.Items {
		for _, c := range CommandsFor(it, source) {
			work.Items[i].Commands = append(work.Items[i].Commands, c.Line)
		}
	}
}
