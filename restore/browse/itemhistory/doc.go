// Package itemhistory lists the revisions of an item and its parts, across packs. On request, it has statediff compare
// each revision with the one before.
//
//	history, err := itemhistory.Read(ctx, request, itemhistory.Options{WithDiff: true, Each: print})
//
// Promises:
//
//   - A revision whose predecessor no backup has, or which cannot be read, says so. No change is made up.
//   - The history does not go on with another object that had the oid or the path.
//   - A revision is passed on when it is final, and its differences do not stay in memory.
package itemhistory
