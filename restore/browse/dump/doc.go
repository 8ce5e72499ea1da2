// Package dump writes the files and texts of an item, or a directory with those of all items below it.
//
//	result, err := dump.Write(ctx, request, dump.Options{Output: "news"})
//
// Promises:
//
//   - It writes only new files. Their names come from the database, and none leads outside the output.
//   - A crash leaves the whole output or none, and an error leaves none.
//   - A file is verified if the backups have a hash of it. One that cannot be read is left out, and is a problem of
//     the result.
package dump
