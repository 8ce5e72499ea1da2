// Package repair puts damaged bytes back: into a Data.fs and its blob directory from their backups, and into a
// repository from another copy of it.
//
//	res, err := repair.Data(ctx, repair.DataOptions{Path: "Data.fs", Sources: []backend.Source{repo}})
//
// Promises:
//
//   - Each byte that it writes was verified by a hash of the log. So a run that is killed at any point has made
//     nothing worse, and the next one does the rest.
//   - It saves the bytes of Data.fs and the blobs that it overwrites, and holds ZODB's lock while it changes Data.fs.
//   - It changes nothing that no backup has, and names the damage there.
package repair
