// Package finding is the durable record of the faults that commands have found in a database and in its repositories.
// check, status, the metrics, the status page and the notifications are views of it.
//
//	record := finding.Open(ctx, data, repo) // before the examination begins
//	err := examine()
//	record.Settle(ctx, log, finding.DamagedData, finding.Broad, data, err)
//
// Promises:
//
//   - A finding stays until an examination of the same kind, which is at least as deep, has found nothing. Damage in a
//     repository also ends file by file, with the evidence of any examination: see Record.Revise.
//   - An examination clears only the findings that were there when its Record was opened. So commands need no lock.
//   - A finding is durable when Add returns. A crash leaves the old finding, the new one, or both.
//   - A record that cannot be read has an error, and never counts as empty.
//
// A finding is a file that never changes, and is stored with its subject: beside Data.fs if it is about that file, and
// otherwise, or if this account cannot write there, in the repository.
package finding
