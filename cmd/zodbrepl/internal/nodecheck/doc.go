// Package nodecheck reads the status of one database on this host, and judges it. status, check, the page and the
// service all ask it, so they report the same problems.
//
// It adds to the verdict of [monitor.Status.Check] what only the configuration and the running processes show: a
// zeo.conf that names another file, a stopped service, or a recovery.key that is still on the master.
//
//	n := nodecheck.Node{DB: db, Limits: limits, Connect: connect, Complete: advisor.Complete}
//	result := n.Check(ctx, nodecheck.Options{})
//	fmt.Println(result.Level, result.Summary)
//
// A check takes no lock, and writes nothing but findings and hints. A status that cannot be read is a result with the
// level UNKNOWN, never OK.
package nodecheck
