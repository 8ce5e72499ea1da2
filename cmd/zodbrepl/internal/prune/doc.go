// Package prune removes the expired chains from one copy of a database, with all that this host knows of the other
// copies. Package retention plans and removes; this package gives it their names, findings and objections:
//
//	res, err := prune.Run(ctx, prune.Options{DB: db, Retention: policy, Connect: connect})
//
// On the master, no chain is removed that has a name in any copy, or that another copy may need to be healed from. An
// unresponsive copy delays a prune only briefly, unless its policy retains more. Other hosts ask no other copy.
package prune
