// Package legacy holds all knowledge of the first release, aa0274d: its stored files.
// The other packages see today's formats only.
//
// That release kept no log. It wrote a manifest beside each increment, and a fence, offers and the answers of
// standbys into the repository's own directory. From those files this package derives a log, of entries in
// history.MigratedFormat. A reader sees that log, and nothing is written. A writer first stores it (Migrate).
//
// # Promises
//
//   - An entry depends only on the manifests of its own chain, and on its promotion. So every host derives the same
//     bytes, whichever chains its copy has, and a node's state names them without any repository.
//   - Until the log has an entry of today's format at its end, the manifests continue it. So a migration that died
//     has changed nothing for a reader.
//   - A migration only adds files.
//   - A manifest that has no entry is reported, unless a later increment follows: see Broken and Unlogged.
//   - A promotion by the first release ends an epoch also after the migration.
//
// # What is where
//
//	manifest.go, notice.go   the files of a repository
//	derive.go, promotion.go  the log that they stand for
//	view.go                  that log, together with the stored one
//	migrate.go               storing it
//	answer.go                the statuses of standbys
//	state.go, diverged.go    the files beside a Data.fs
//	zstd.go                  its zstd files
package legacy
