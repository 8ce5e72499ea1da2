// Package diskusage says what takes the space of a database: by path, by class or by user.
//
//	usage, err := diskusage.Measure(ctx, request, diskusage.ByPath, 20)
//
// Promises:
//
//   - Each record and each blob counts once, as current, old or garbage. The total of a whole database is the size of
//     its Data.fs and its blobs.
//   - What a pack would free is stated only if all objects could be read.
//   - Files beside the database are leftovers, and no part of the total.
package diskusage
