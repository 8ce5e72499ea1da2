// Package board keeps the last known status of databases in memory, for the status page and the other HTTP endpoints.
// A request for the status therefore waits for no disk, and a database that hangs delays no other.
//
//	b := board.New(ctx, 30*time.Second, databases)
//	server := &http.Server{Handler: b.Handler()}
//	b.Start(ctx)
//
// The recovery points and the search are read only when a page asks for them. watch has its own status, and takes
// only those two from a [Database].
package board
