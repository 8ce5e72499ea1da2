// Package zeoserve lets ZEO clients read databases: a Data.fs in its state at the start, or a recovery point of the
// backups. It is the work of serve --zeo.
//
//	err := zeoserve.Serve(ctx, databases, zeoserve.Options{Listen: listen, Log: log,
//		Ready: func(zopeConf string) { fmt.Print(zopeConf) }})
//
// A recovery point is recovered without blobs to a temporary file, whose name is removed before the first client
// connects. A blob is fetched from the backups and verified when a client asks for it. No database is changed.
package zeoserve
