// Package fscheck checks the structure and the objects of a Data.fs, without its backups.
//
//	res, err := fscheck.Run(ctx, fscheck.Options{DB: db, Data: "/srv/zeo/Data.fs", Objects: true, Log: log})
//
// It takes no lock and does not change the file, so a server may be writing. It records damage, and a check that ends
// without a result, as a finding beside Data.fs. Each error has the next step.
package fscheck
