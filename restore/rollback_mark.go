package restore

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
)

// rollbackMark tells the next backup of an output that a recovery has put it back.
type rollbackMark struct {
	output   string
	plan     *catalog.Plan // nil: the recovery reads files that no log lists
	discards bool          // commits of the old output, which another copy may have
}

func rollbackMarkOf(r *recovery) rollbackMark { return rollbackMark{r.Output, r.plan, r.Discard} }

// isNeeded reports whether a result of that size may be missing commits that were backed up.
func (m rollbackMark) isNeeded(size int64) bool {
	return m.plan == nil || size != m.plan.End || m.discards
}

// set marks the output before a result replaces it. Only an output at the path of a master's Data.fs gets a mark.
func (m rollbackMark) set(result filestorage.Extent) error {
	output, err := incremental.ResolveData(m.output)
	if err != nil || m.plan == nil || !m.isNeeded(result.End) {
		return nil
	}

	for _, inc := range slices.Backward(m.plan.Past.Increments) {
		if inc.Entry != nil && inc.Entry.Entry.Path == history.Printable(output) {
			return continuity.MarkRecovered(m.output, m.plan.Past.Head.Epoch, result.Last)
		}
	}
	return nil
}

// clear removes the mark of an earlier recovery if the output, which has that size now, has the newest state again.
func (m rollbackMark) clear(size int64) error {
	if m.isNeeded(size) {
		return nil
	}
	return continuity.UnmarkRecovered(m.output)
}
