// Package export writes one object of a past moment, with all that it refers to, as a .zexp file that Zope imports.
//
//	result, err := export.Run(ctx, export.Options{Source: repository, Path: "/Plone/news", Output: "news.zexp",
//		Scratch: "/var/tmp"})
//
// Promises:
//
//   - The file is byte for byte that of ZODB's exportFile at that moment, unless references are cut.
//   - It is renamed into place only when it is complete and durable, and replaces nothing but another export.
//   - Only the exported blobs are read. Those of a repository are verified with their hashes.
//   - Given a Data.fs and its backups, each record and blob that the backups have is verified with them.
//   - Neither the repository's backups nor a Data.fs are changed or locked.
package export
