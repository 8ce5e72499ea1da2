// Package incremental makes backups: [Backup] writes the next increment of a live Data.fs, and its blobs, into a
// repository in repozo's layout.
//
//	o := incremental.BackupOptions{Data: "/srv/zeo/Data.fs", Repository: "/srv/backup"}
//	res, err := incremental.Backup(ctx, o)
//
// Promises:
//
//   - An increment that has its entry in the log is complete and durable. Its entry never changes.
//   - A crash at any point leaves a repository that zodbrepl and the real repozo read correctly.
//   - No delta is written across a gap, and no full without a reason in the result.
//   - Bytes that have changed since their backup do not replace it: see BackupResult.Damage.
//   - No file that may hold transactions is removed or replaced. One that fits nowhere is renamed to quarantine.
//
// A backup has four steps, which pass values to each other; backup.go has them in their order:
//
//	observe   open Data.fs, find the end of the log, and complete what earlier runs have left
//	decide    compare Data.fs with the newest chain, choose a delta or a full backup, and refuse a loss
//	store     write the new bytes and blobs to temporary files
//	publish   rename them into place, and create the entry
//
// The comments of the functions that write list the state that a crash leaves: see write, settle and saveOld.
//
// The packages in this directory do the rest. Each of these imports only those after it:
//
//	retention    decides what to keep, and removes the rest
//	verify       checks a repository
//	scrub        compares a Data.fs with its backups
//	hints        this host's cache and records of runs
//	repository   reads a repository: names, chains, the log, journals
//	backend      the storage interface and the local directory
package incremental
