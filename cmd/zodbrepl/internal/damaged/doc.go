// Package damaged finds the paths in a site of the objects that verify, repair or check-fs has found damaged.
//
//	var objects damaged.Objects
//	objects.Add(oid)
//	places := objects.Places(ctx, progress, "Data.fs", repo)
//
// It changes no file of the site. A failure costs only the paths: the command still records and reports the damage.
package damaged
