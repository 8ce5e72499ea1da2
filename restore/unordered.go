package restore

import (
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// A recovery ends before the first transaction with a tid after the moment. After a wrong clock, or a damaged tid,
// earlier transactions may follow that one. They are left out, but never without a warning.

// beginsAfter reports whether the entries of some increments show that none of them has a tid up to the moment.
func (r *recovery) beginsAfter(incs []repository.Increment) bool {
	first := incs[0].Entry
	return r.At.TID != 0 && first != nil && r.At.TID < first.Data.FirstTID &&
		first.Data.FirstTID <= first.Data.LastTID && !slices.ContainsFunc(incs, r.hasEarlier)
}

// hasEarlier reports whether the entry of an increment shows a tid up to the moment.
func (r *recovery) hasEarlier(inc repository.Increment) bool {
	return inc.Entry != nil && !inc.Empty() && min(inc.Entry.Data.FirstTID, inc.Entry.Data.LastTID) <= r.At.TID
}

// warnOfLeftOut logs the transactions that the moment has by their tids, and not by their places in Data.fs. Those
// after the position end are known only if their increments have entries.
func (r *recovery) warnOfLeftOut(check *filestorage.Checker, end int64) {
	const why = "transactions from before the recovery point are left out: a clock went back, so they follow " +
		"later transactions in Data.fs; to include them, give a later tid with --at"
	next := fault.Stepf("if a tid is damaged instead, select whole backups by their time: %s",
		r.repozoUntil(repository.StampAt(r.At.TID.Time()))).String()
	if n, reach := check.LeftOut(); n > 0 {
		r.Log.Warn(why, "transactions", n, "tid", reach, "next", next)
	}
	for _, inc := range r.increments {
		if inc.Start >= end && r.hasEarlier(inc) {
			r.Log.Warn(why, "increment", inc.File, "next", next)
			return
		}
	}
	// A last tid in the future makes a chain seem to reach moments that only a later one has.
	last, newest := r.chain[len(r.chain)-1].Entry, r.fulls[len(r.fulls)-1]
	if last != nil && newest.Entry != nil && newest.File != r.chain[0].File &&
		repository.IsAhead(last.Data.LastTID.Time(), last.Created) && last.Created.Before(r.At.TID.Time()) {
		r.Log.Warn(why, "increment", newest.File, "next", next)
	}
}
