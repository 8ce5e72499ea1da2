// Package retention decides which increments of a repository are kept, and removes the others with their blobs.
//
//	res, err := retention.Prune(ctx, dir, retention.Options{Keep: retention.Keep{Daily: 7}, Local: dir})
//
// Promises of [Prune]:
//
//   - The newest chain stays, and it is verified before anything is removed. A recovery of the newest state gives the
//     same afterwards.
//   - No chain goes that has a hold: for the repair of known damage, for another copy, for a standby, or for a reader
//     with a [repository.Lease]. Package incremental/copies/holds decides that, and the run records it for status.
//   - A name keeps its chain also if only another copy has the file of that name: see [Options.OtherNames].
//   - A read that fails removes nothing more, and two plans from separate reads must agree.
//   - A delta that stays keeps its full backup and the deltas before it.
//   - Entries are named in pruned/ before their files are removed. So a crash leaves no gap, and the next run
//     continues.
//   - In a bucket, an account that may not delete changes nothing.
//
// [Outlook] shows the decision without a change. [OncePerDay] limits the prunes that follow backups to one a day.
// [Needed] lists the files that object locks must protect.
package retention
