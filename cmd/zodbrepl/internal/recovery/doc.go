// Package recovery recovers a database of a site. It chooses the copy that has the recovery point, protects the blob
// directories of other databases, and lets restore.Recover write the result.
//
//	r, err := recovery.New(ctx, recovery.Options{DB: db, Copies: copies, Output: "Data.fs", Log: log})
//	result, err := r.Run(ctx, moment.Value{Latest: true})
//
// [IfMissing] is for the start of a server, and lets no server start on an empty or outdated Data.fs. A copy that
// cannot be read never counts as empty. A recovery writes nothing into a copy but the finding of damage.
package recovery
