package repository

import (
	"iter"

	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
)

// KilledBefore returns the stamp before which repozo -k may have removed all files, and left their entries: that of
// the first data file, if this is a full backup with the index that repozo writes. Otherwise it returns "". names are
// the sorted ones of a repository's directory.
func KilledBefore(names iter.Seq[string]) Stamp {
	var first Stamp
	for name := range names {
		inc, isData := ParseFileName(name)
		switch {
		case first == "" && !isData:
		case first == "" && inc.Kind == history.Full:
			first = inc.Stamp
		case name == string(first)+layout.IndexExt:
			return first
		case StampOf(name) != first:
			return ""
		}
	}
	return ""
}
