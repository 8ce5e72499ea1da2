package main

import (
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
)

// itemOptions returns the options that select an item: by its path if that leads to it, and else by its oid.
func itemOptions(item browse.Item, hadPath bool) []any {
	if hadPath {
		return []any{"--path", graph.Typable(item.Path)}
	}
	return []any{"--oid", fmt.Sprintf("%#x", uint64(item.OID))}
}

// lastMoment returns the value of --at for the last state of a removed item. removal is nil, or empty, if no backup
// has that transaction; last is then the last recovery point that has the item.
func lastMoment(removal *browse.Change, last filestorage.TID) string {
	if removal == nil || removal.TID == 0 {
		return last.String()
	}
	return "before:" + removal.TID.String()
}

// exportName returns a name for the export of an item that no other item gets.
func exportName(item browse.Item) string {
	return browse.SafeFileName(item.Name, fmt.Sprintf("-%x.zexp", uint64(item.OID)))
}

// exportCommandOf returns the command that exports a removed item as it was at a moment.
func exportCommandOf(item browse.Item, hadPath, hasParent bool, at string) fault.Command {
	c := fault.Run("export", itemOptions(item, hadPath)...)
	if hasParent {
		c = c.With("--cut-parents")
	}
	return c.With("--at", at, "-o", exportName(item))
}
