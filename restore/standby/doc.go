// Package standby is the life of a standby: it follows a repository (Watch), and becomes the master, when an operator
// promotes it (Promote) or when its master hands over to it (a Watch with AcceptHandover).
//
// Both are loops over the log of the repository: they look at it, ask history.Judge, and do the one step that it says.
// No other file of this package judges who may write or follow.
//
// It promises:
//
//   - Data.fs holds what its state claims. Bytes of an increment are verified before Data.fs is touched, and durable
//     before the state claims them.
//   - Entries are applied in their order, each with the hash of the one before. What cannot be applied becomes a named
//     condition; a later full leads past it.
//   - A Data.fs to which another process has written is refused, and never cut or overwritten. A promoted node never
//     follows. ZODB's lock is held as long as a watch runs.
//   - A full never replaces transactions that it lacks, unless a pack explains it, or the master has recorded a
//     rollback and they are saved.
//   - A promotion that says that it drained has applied everything that its repository had, and nothing can be added
//     there. It also gets the later transactions of each other copy that can be read. Damage does not prevent a
//     promotion; a denied read does, and with MustRead a repository that cannot be read.
//   - Of all nodes that want one epoch, one becomes its master. Of "taken" and "withdrawn" one answers an offer.
//   - No call waits for a file system that hangs longer than its context, and Promote not longer than DrainLimit.
//
// While nothing is new, a watch reads one name in each interval. A source that has lost its files, as an empty mount
// point has, becomes a condition within a minute.
//
// What a crash leaves at each point is written where it is done: follower.append for a delta, follower.replace for a
// full, and succession.go for a promotion. The state names the intent before, and the claim after; the next Watch or
// Promote finishes the work or cuts it off.
//
// A watch of a directory that another host ships to, and later its promotion:
//
//	source, data := backend.Dir("/srv/backup"), "/srv/zeo/Data.fs"
//	res, err := standby.Watch(ctx, standby.WatchOptions{Source: source, Data: data})
//	...
//	promoted, err := standby.Promote(ctx, standby.PromoteOptions{Source: source, Data: data})
//
// Rejoin and monitor ask the same questions without following: Look returns what a watch would do next, Refusal the
// error that it would record, and Sound whether Data.fs is what its state says.
//
// # What is where
//
// The commands:
//
//	watch.go, promote.go     Watch and Promote; drain.go is the loop of a promotion
//	promote_copies.go        what a promotion takes from the other copies; abandoned.go: what it leaves there
//	promote_plan.go          the dry run; rehearsal.go has its steps in place of those that write
//	condition.go             what a watch reports of itself: log, state file and standby status
//	takeover.go              the end of a watch whose node has become the master
//	exec.go, observer.go     starting ZEO; progress
//
// Both use a follower, which decides the order of the work. Start reading at follower.replay:
//
//	follower.go              its parts, and how it opens Data.fs
//	catch_up.go              asking the judge, and doing the step of a verdict
//	replay.go                applying entries; segment.go and step.go verify their bytes
//	replace.go, pack.go      applying a full backup; what a pack may have removed
//	rollback.go              saving what a recorded rollback has undone
//	journal.go               applying the commits of a live backup
//	succession.go            the steps that make a node the master
//
// The parts of a follower have one job each, and do not refer to it:
//
//	state_file.go            stateFile: the state, in memory and on disk
//	data_file.go, index.go   dataFile: Data.fs and its lock; dataIndex: its index and its readers
//	source.go                source: reading the log
//	publisher.go             publisher: creating the entries of a promotion
//	journal_reader.go        journalReader: offsets and frames of journals
//	blobs.go                 blobCopier: filling the blob directory
//	blobs_packed.go          retiredBlobs: removing blobs after a pack
//	reconcile.go, adopt.go   reconciliation: Data.fs after a crash; adoption: Data.fs without a state
package standby
