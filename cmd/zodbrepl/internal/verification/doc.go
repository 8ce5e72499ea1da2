// Package verification verifies a database of a site: its Data.fs, blob directory, repository and targets, and the
// references from other databases. Packages verify, scrub and audit read the files; this one puts them in order.
//
//	res, err := verification.Run(ctx, repo, verification.Options{DB: db, Connect: connect, Log: log})
//
// A part that cannot be examined does not stop the others, and never counts as good: its [CopyCheck] says so, and Run
// returns an error. Damage is recorded as a finding. Files that a copy has lost are restored from the other copies,
// but only in a configured site whose backups this host makes. With a typed path, no backup is changed.
package verification
