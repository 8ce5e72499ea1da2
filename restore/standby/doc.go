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
//   - A full never replaces transactions that it lacks, unless a pack explains it.
//   - A promotion that says that it drained has applied everything that its repository had, and nothing can be added
//     there. Neither damage nor the loss of the repository prevents a promotion; a denied read does.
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
//	watch.go, promote.go     the two commands; drain.go is the loop of a promotion
//	condition.go             what a watch reports of itself: log, state file and standby status
//	takeover.go              the end of a watch whose node has become the master
//	look.go, apply.go        looking at the log, and applying its entries; quiet.go: when nothing is new
//	succession.go            the steps that make a node the master
//	replay.go, pack.go       an increment in Data.fs; what a pack may have removed
//	reconcile.go, adopt.go   Data.fs and its state after a crash, or without a state
//	exec.go, observer.go     starting ZEO; progress
package standby
