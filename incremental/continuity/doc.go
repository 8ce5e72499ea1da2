// Package continuity decides how a Data.fs relates to its backup: it continues it, or was packed, rolled back or
// damaged, or is of another database. Every command asks here, so all give the same answer.
//
// [Judge] is pure. It names the evidence that it needs, the cheapest first, and [Case.Decide] fetches that:
//
//	c := continuity.Case{File: data, Repository: repo, End: last.Boundary()}
//	c.Newest.TID = c.End.LastTID
//	verdict, err := c.Decide(ctx)
//
// It relies on four properties of a pack:
//
//   - It marks the transactions that it keeps up to its time, and keeps every later one whole.
//   - It removes a revision only if a newer one remains, or none at all: it never brings back an older revision.
//   - It keeps the root, and each object to which a kept one refers.
//   - It keeps the file that it has read as Data.fs.old, unless pack-keep-old is off.
//
// Without Data.fs.old, a rollback passes for a pack if each object of the lost transactions was written again before
// that pack, or is gone. The same commits and pack without the rollback give the same bytes. So whoever gives up a
// commit also asks history.Absence.Explain, and a recovery into the master's Data.fs leaves a mark: [MarkRecovered].
//
// # Targets
//
// [Origin] determines how the head of a target relates to the repository that is shipped to it. From that,
// history.Judge decides what the target gets next, for ship and for check alike.
//
// A repository need not have the entry at which a target lags: another master made it, or retention removed it. Then
// other evidence shows that the target has no other history, and a full backup bridges the gap.
package continuity
