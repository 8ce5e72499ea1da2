// Package crossref finds the broken references between the databases of a host, while their servers run.
//
// ZODB packs each database alone. So a pack removes an object to which only another database refers, and the site gets
// a POSKeyError. The object is then only in the older chains of the database that has lost it.
//
//	examiner := crossref.NewExaminer(databases)
//	report := examiner.Examine(ctx, log, "main") // the references into main
//
// Promises:
//
//   - A break that a backup can mend is a finding beside the Data.fs that has lost the object. That holds the expired
//     chains in all copies of that database. The finding ends when no such break is left.
//   - A commit or a pack during the examination causes no finding, nor does a referrer that is garbage.
//   - A standby gets no finding, and causes none: its databases lag differently.
//   - No finding ends while a database that may refer to the object cannot be read.
package crossref
