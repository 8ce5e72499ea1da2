package restore

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
)

// mayRollBack reports whether a result of that size may be missing commits that were backed up.
func (r *recovery) mayRollBack(size int64) bool { return size != r.plan.End || r.Discard }

// markRollback tells the next backup of the output that it was put back. Only an output at the path of
// the master's Data.fs gets a mark.
func (r *recovery) markRollback(result filestorage.Extent) error {
	output, err := incremental.ResolveData(r.Output)
	if err != nil || r.scratch != "" || !r.mayRollBack(result.End) {
		return nil
	}

	for _, inc := range slices.Backward(r.catalog.Past.Increments) {
		if inc.Entry != nil && inc.Entry.Entry.Path == history.Printable(output) {
			return continuity.MarkRecovered(r.Output, r.catalog.Past.Head.Epoch, result.Last)
		}
	}
	return nil
}

// unmarkRollback removes the mark of an earlier recovery, when the output has the newest state again.
func (r *recovery) unmarkRollback() error {
	if r.mayRollBack(r.res.Size) {
		return nil
	}
	return continuity.UnmarkRecovered(r.Output)
}
