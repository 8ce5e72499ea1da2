// Package siterepair repairs a database of a site from all its copies. It decides whether the repository, Data.fs or
// both need a repair, and lets package repair restore their bytes. Then it searches the backups for the objects that
// ZODB still cannot load.
//
//	res, err := siterepair.Run(ctx, siterepair.Options{DB: db, Data: db.Data, Open: site.With(connect), Log: log})
//
// It writes only bytes that match a hash, so a killed repair can be run again. It stores no object: the result has the
// command of the script that does. A copy that cannot be read never counts as one without an object.
package siterepair
