package catalog

import (
	"cmp"

	"zodbrepl/incremental/history"
)

// Verdict says what another copy is for a recovery point, next to the repository that was asked first.
type Verdict int

// The verdicts.
const (
	Better     Verdict = iota // it has the recovery point, or more of it
	NoBetter                  // the repository has as much, or the copy is of a former master
	Foreign                   // it has the history of another database
	Unrelated                 // it would be better, but nothing shows that it is of the same database
	Lacks                     // it does not have the recovery point
	EndsBefore                // its backups end before the recovery point, and later transactions may have been lost
)

// Candidate is the result of Locate for one copy.
type Candidate struct {
	Location
	Err error
}

// Weigh compares a copy with the repository own. It does no I/O. If own has no error, a recovery from it succeeds, but
// may end before the moment.
func Weigh(own, other Candidate) Verdict {
	switch {
	case own.Lineage != "" && other.Lineage != "" && other.Lineage != own.Lineage:
		return Foreign
	case other.Err != nil, other.at.Exact && own.Entry == other.Entry && own.Entry != history.Name{}: // that was read
		return Lacks
	case own.Err == nil && (other.Epoch < own.Epoch || !other.hasMore(own.Location)):
		return NoBetter
	case !own.Admits(other.Location):
		return Unrelated
	case own.Err != nil && other.Ends && !own.Completes(other.Location):
		return EndsBefore
	case own.Err != nil && other.at.TID == 0 && !other.covers(own.Location):
		return EndsBefore
	}
	return Better
}

// covers reports whether the log of l is known to reach beyond all that another one may hide.
func (l Location) covers(other Location) bool {
	return other.head != history.Name{} && l.head.Compare(other.head) > 0 && l.head.Compare(other.listed) >= 0
}

func (l Location) hasMore(other Location) bool {
	if l.at.TID == 0 && l.Lineage != "" && other.Lineage != "" {
		return Compare(l, other) > 0
	}
	return l.Upto > other.Upto
}

// Compare orders two copies of one history by what they have of a moment. For the newest one, the logs count first:
// after a rollback or a failover, the later entry may have the earlier transaction.
func Compare(a, b Location) int {
	if a.at.TID == 0 {
		return cmp.Or(a.head.Compare(b.head), cmp.Compare(a.Upto, b.Upto))
	}
	return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Upto, b.Upto))
}

// IsFinal reports whether no copy can be better than one that Weigh has found Better.
func IsFinal(own, other Location) bool {
	return other.at.TID != 0 && !other.Ends && other.Epoch >= own.Epoch
}
