// Package verify checks that a repository can be recovered: the log, the journals, and each increment and blob against
// the sizes and hashes that were recorded when it was written.
//
//	res, err := verify.Repository(ctx, backend.Dir("/srv/backup"), verify.Options{Quick: true})
//
// Promises:
//
//   - It takes no lock, and changes no increment, entry or blob. It writes only hints, and only with Options.Local.
//   - A fault does not end the check: the result lists the others too.
//   - With Options.MaxTime, successive runs continue each other until all was read.
package verify
