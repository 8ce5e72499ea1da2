// Package browse finds an object of a database at any moment, and answers the plainest questions about it: what a
// folder has or had ([List]), what an object is ([Show]) and what refers to it ([Referrers], [Places]), and which file
// has it for an export ([Retrieve]).
//
//	listing, err := browse.List(ctx, browse.Request{Source: source, Path: "/Plone/news"}, print)
//	err = cmp.Or(err, listing.Err())
//
// Each other question has a package below this one: period, inventory, itemhistory, classes, dump and diskusage. None
// imports another. Each takes a [Request], reads files through a [Search], and returns a result with an [Answer].
//
// Promises of all questions:
//
//   - An error means that there is no answer. An answer that has left something out has problems, and its Err is not
//     nil.
//   - Memory grows by at most 40 bytes for each object, unless nearly all objects are items.
//   - Only package dump writes a result to files.
package browse
