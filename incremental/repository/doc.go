// Package repository reads a repository: increments in repozo's layout, the log that names them, journals, lists of
// blobs, and the reports of standbys and drills. It owns their names and formats, and the few changes that several
// commands share, such as quarantine. Package history decides who may write what; [Log] opens the log of a place.
//
// A chain is a full backup and the deltas that continue it. [Open] lists any [backend.Source], [Repository.Chains]
// returns the chains, and [Repository.Copy] writes the raw bytes of an increment.
//
//	repo, err := repository.Open(ctx, backend.Dir("/srv/backup"))
//	chains, problems, err := repo.Chains(ctx)
//
// Promises:
//
//   - Reading takes no lock and writes nothing. A command that changes a local repository holds its [Lock].
//   - The increments of a [Chain] are contiguous. A gap or a damaged entry is reported as a [Problem].
//   - A Copy without an error has written the bytes that the entry, or repozo's .dat, records.
//   - No file that may hold transactions is removed or replaced. One that fits nowhere is renamed to quarantine.
package repository
