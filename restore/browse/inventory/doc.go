// Package inventory searches the items that a database has, or has had, below a path. [Removed] lists those that have
// left their container, and [Find] those that have a text in one of their names. Both listen to one walk, which reads
// Data.fs and then the earlier chains. Find repeats that walk in each state that a rollback has undone.
//
// Promises:
//
//   - An item is the same in all files, also if it was renamed or moved. An oid that was given out again is another
//     item: see graph.Identity.
//   - The rows of a file are passed on before the next file is read, and are kept after an interruption.
//   - The result says before which transaction no removal is known.
//   - The number of rows is limited. Past the limit, the result is partial.
package inventory
