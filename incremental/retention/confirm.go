package retention

import (
	"slices"

	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
)

// No hash covers a listing, a .dat, a lease or the status of a standby, and a part that is missing from one reads as
// "nobody needs this". So a removal runs only if the plan before it, made from other reads, has removed as much.

// maxPlans is the number of plans after which a run gives up.
const maxPlans = 8

// extent is what a plan removes. The zero value removes nothing.
type extent struct {
	entries []history.Name // sorted
	files   []string       // sorted
	blobs   int64
}

func (r *removal) extent() extent {
	files := slices.Concat(r.loose, r.others, r.dirs)
	slices.Sort(files)
	return extent{r.names, files, r.blobs}
}

// confirms reports whether a later plan removes nothing that this one retains.
func (e extent) confirms(later extent) bool {
	for _, name := range later.entries {
		if _, ok := slices.BinarySearchFunc(e.entries, name, history.Name.Compare); !ok {
			return false
		}
	}
	for _, file := range later.files {
		if _, ok := slices.BinarySearch(e.files, file); !ok {
			return false
		}
	}
	return later.blobs <= e.blobs
}

func (r *removal) unconfirmed() error {
	return fault.New(fault.Busy, "%s had other contents each time that it was read", r.place).
		Remedy("run the command again\nif that fails too, check the disk or the mount")
}
