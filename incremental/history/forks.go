package history

import (
	"zodbrepl/filestorage"
)

// This file has the rule of package continuity that no pack explains a commit which a promotion left behind. It is
// apart from that package for the journals of a repository, which lies below it.
//
// The rule needs only the entries that begin the epochs. Every log has those, and retention never removes them.

// LeftBehind returns the first promotion whose host did not have a transaction, or nil if there is none. The
// transaction was part of the history in that epoch, and zeros led to the present.
func LeftBehind(zeros Zeros, epoch int, tid filestorage.TID) *Entry {
	for _, e := range zeros {
		if e.Kind == Promoted && e.Epoch > epoch && e.Promotion.Boundary.LastTID < tid {
			return e
		}
	}
	return nil
}
