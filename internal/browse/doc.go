// Package browse answers questions about the content of a database at any moment: what a folder has or had, what an
// object is and was, its files, and what takes the space.
//
//	listing, err := browse.List(ctx, browse.Request{Source: source, Path: "/Plone/news"}, print)
//	err = cmp.Or(err, listing.Err())
//
// An error means that there is no answer. An answer that has left something out has problems, and its Err is not nil.
// Memory grows by at most 40 bytes for each object.
//
// Only [Dump] writes, and only new files. Their names come from the database, and none leads outside the output. A
// crash leaves the whole output or none.
package browse
