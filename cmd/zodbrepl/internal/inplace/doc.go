// Package inplace takes the configured Data.fs of a master back to a recovery point, or restores a lost one. It backs
// up the last commits, replaces Data.fs and its blobs, and records and ships the rollback.
//
//	r, err := inplace.New(ctx, options)
//	result, err := r.Run(ctx)
//	// A hook may start ZEO now.
//	err = r.CompareBlobs(ctx)
//
// A [Group] recovers several databases to one recovery point.
//
// No commit that is in no backup is given up without Discard. After a crash at any point, a run with the same recovery
// point finishes the work: package rollback has the records, and recovery.go lists what each crash leaves.
package inplace
