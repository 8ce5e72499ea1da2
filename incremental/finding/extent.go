package finding

import (
	"slices"
	"strings"
)

// maxExtent bounds the bytes of the names in a finding. It is enough for some hundred files.
const maxExtent = 24 << 10

// WithFiles returns a finding of the kind DamagedRepository with all of the files that are lost or damaged, by their
// paths in that copy. If they are too many, the finding has no list, like one of an earlier release.
func (f Finding) WithFiles(names []string) Finding {
	sorted := slices.Compact(slices.Sorted(slices.Values(names)))
	f.files = strings.Join(sorted, "\n")
	if len(f.files) > maxExtent {
		f.files = ""
	}
	return f
}

// Files returns the sorted list of WithFiles. nil means that any file which existed at Found may be affected.
func (f Finding) Files() []string {
	if f.files == "" {
		return nil
	}
	return strings.Split(f.files, "\n")
}
