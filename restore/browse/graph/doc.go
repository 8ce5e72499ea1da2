// Package graph reads the objects of a Data.fs as they were at any commit boundary, and finds them by path. It
// lists the members of a container, now and earlier, and maps each object to the item that it belongs to.
//
//	view := graph.NewView(file, index, end)
//	found, err := view.Newest(ctx, graph.NewPath("/Plone/news"))
//	record, err := found.View.Load(found.OID)
//
// Promises:
//
//   - Load returns the record that ZODB's load returned at that boundary.
//   - No class is looked up and nothing is executed. Containers are recognized by the shape of their state.
//   - A record that cannot be read is an error, never an object without children.
//   - No view reaches back before a pack, which has removed the states there.
//   - Memory does not depend on the size of a record, of a BTree or of the history. A Map grows with the objects.
package graph
