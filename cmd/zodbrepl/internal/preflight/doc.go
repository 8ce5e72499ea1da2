// Package preflight tests everything that a host will need for a database, as the master or as a standby, before it
// goes live. It is the work of check --preflight.
//
// It opens each copy as the backups or the standby will, and gives those to [monitor.Preflight]. It also sends a test
// to each receiver of notifications, and asks polkit whether the setting "exec" would be allowed.
//
//	result, err := preflight.Run(ctx, node, preflight.Options{Connect: connect})
//
// In each repository it writes a small file, and removes it. A problem of the host is a finding of the result, not an
// error. A backup that runs at the same time causes no finding.
package preflight
