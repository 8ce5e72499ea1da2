// Package scrub compares a live Data.fs with its backups, to find damage inside it.
//
//	report, err := scrub.File(ctx, scrub.FileOptions{Path: "Data.fs", Sources: []backend.Source{repo}})
//	...
//	return report.Err() // nil if no byte differs
//
// Bytes before a commit boundary change only by a pack, and in the magic. So any other difference from the hash of an
// increment is damage. A pack copies damage into a new file, to which no earlier hash applies: then the records are
// compared, matched by oid and tid.
//
// Promises:
//
//   - It takes no lock, and changes neither Data.fs nor a repository.
//   - Stored data is read only for an increment whose hash differs, for a chain that is known to have damage, and
//     for Options.Earlier.
//   - A byte counts as good only if it is from an increment that was verified to its end.
//   - A file that was packed, rolled back or replaced is never reported as damaged: see ErrOther.
package scrub
