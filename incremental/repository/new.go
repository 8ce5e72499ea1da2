package repository

import (
	"context"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/internal/sys/durable"
)

// FirstContent returns the name of a file or directory which shows that a repository is not new, and "" if it is new.
// A new repository has only what its file system puts there, and what commands leave that never had a Data.fs. Any
// other name counts, also a foreign one: the path may be wrong.
func FirstContent(ctx context.Context, src backend.Source) (string, error) {
	entries, err := refusingEncrypted{src}.List(ctx, "")
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case IsIncidental(name):
		case name == layout.HintsDir && e.IsDir(): // failed runs are counted there
			hints, err := src.List(ctx, name)
			isOfBackup := func(e fs.DirEntry) bool { return e.Name() == layout.OwnHint }
			if err != nil || slices.ContainsFunc(hints, isOfBackup) {
				return name + "/" + layout.OwnHint, err
			}
		default:
			return name, nil
		}
	}
	return "", nil
}

// IsIncidental reports whether an empty repository may have a name: one of its file system, a lock or a probe.
func IsIncidental(name string) bool {
	return name == "lost+found" || strings.HasPrefix(name, ".") || isLockOrProbe(name)
}

func isLockOrProbe(name string) bool {
	return strings.HasPrefix(name, "zodbrepl.") && (strings.HasSuffix(name, ".lock") ||
		strings.HasSuffix(name, ".probe") || strings.HasSuffix(name, durable.TempSuffix))
}
