// Package promotion promotes the standby of a site. It opens the followed repository and every other copy of the
// database, so that standby.Promote can take the newest history that any of them has.
//
//	result, err := promotion.Run(ctx, promotion.Options{DB: db, Promote: standby.PromoteOptions{Log: log}})
//
// A copy that cannot be opened is passed on with its error, and never left out. If root may not read the repository,
// a process of the owner of Data.fs promotes the node.
package promotion
