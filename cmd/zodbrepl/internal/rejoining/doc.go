// Package rejoining makes the former master of a site a standby. Package rejoin changes Data.fs; this one does what
// the rest of the host needs. It pauses the service, keeps the key with which the service follows, and sets a stale
// history of this host's repository aside.
//
//	result, err := rejoining.Run(ctx, rejoining.Options{DB: db, Rejoin: rejoin.Options{Log: log}})
//
// After a crash, the same call finishes the work.
package rejoining
