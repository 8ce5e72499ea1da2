// Package period lists the items that were created, changed, moved or deleted in a period, with their users. [List]
// does that for ls --since, across packs. [WorkSince] and [ListWithLost] do it for the transactions that a rejoin or a
// rollback takes out of one Data.fs. What a change did to the values of an item is a question for itemhistory.
//
// Promises:
//
//   - An item has one row, with its last state. Catalogs, locks, image scales and comments are no work.
//   - Each user and time of a row belongs to an [Action] that this user made at that time, or is marked as unknown.
//   - The cost follows the change: only the items near a written record are visited, and no chain before the period is
//     read.
//   - Where no backup has the transactions, the two states around the gap are compared, and the answer says so.
//   - The number of rows is limited. Past the limit, the result is partial.
package period
