// Package classes finds the records of a database that name a class, and says what keeps each of them in use.
//
//	name, err := classes.ParseName("No module named 'collective.example'")
//	uses, err := classes.Find(ctx, request, name)
//
// Promises:
//
//   - The current record of each object counts, also of garbage. A string that only contains the name does not.
//   - The counts are complete, unless a problem was reported. The rows are limited: see MaxRecords.
//   - A record that several owners reach counts once, for the first of content, a registry or a catalog, and a stored
//     version. So it is a stored version only if the removal of versions frees it.
//   - A search takes 7 bytes for each object besides its Map, and a fixed amount.
package classes
