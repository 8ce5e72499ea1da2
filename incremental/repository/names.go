package repository

import (
	"strings"
	"time"

	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/internal/layout"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/legacy"
)

// HistoryDirs returns the directories that have a history, all but its blobs; "" is the repository itself. The newest
// entry is in the last one.
func HistoryDirs() []string {
	return []string{"", layout.PrunedDir, journal.Dir, layout.HintsDir, layout.NamesDir, history.Dir}
}

// FileName returns the name of a stored increment.
func FileName(s Stamp, k history.Kind, c codec.Codec) string {
	return string(s) + extensionOf(k) + c.Suffix()
}

func extensionOf(k history.Kind) string {
	if k == history.Full {
		return layout.FullExt
	}
	return layout.DeltaExt
}

// ParseFileName returns what the name of a stored increment tells of it; ok is false when name is not one.
func ParseFileName(name string) (inc Increment, ok bool) {
	s := StampOf(name)
	if s == "" {
		return inc, false
	}
	for _, c := range codec.All {
		for _, k := range []history.Kind{history.Full, history.Delta} {
			if name[len(s):] == extensionOf(k)+c.Suffix() {
				return Increment{Stamp: s, Kind: k, File: name, codec: c}, true
			}
		}
	}
	return inc, false
}

// StampOf returns the stamp before the first dot in the name of a file, "" when there is none.
func StampOf(name string) Stamp {
	stem, _, _ := strings.Cut(name, ".")
	s, _ := ParseStamp(stem)
	return s
}

// QuarantineDir returns the name of the directory for all that a target has when it is begun anew at that time.
func QuarantineDir(at time.Time) string { return layout.QuarantinePrefix + string(StampAt(at)) }

// IsKnownName reports whether zodbrepl or repozo names a finished file so. Names without a stamp are not ours.
func IsKnownName(name string) bool {
	switch s := StampOf(name); strings.TrimPrefix(name, string(s)) {
	case layout.DatExt, layout.IndexExt, layout.BlobsExt, legacy.ManifestExt:
		return s != ""
	}
	_, isData := ParseFileName(name)
	return isData
}
