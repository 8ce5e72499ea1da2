// Package lostobjects lists the objects of a Data.fs that ZODB cannot load, and finds the newest whole state of each.
// It only reads: the script restore_objects.py stores those states again.
//
//	list, err := lostobjects.Examine(ctx, file, lostobjects.Options{})
//	search := lostobjects.NewSearch(list.Objects)
//	err = search.InFile(ctx, file, list.End, nil)
//	search.InCopy(ctx, repo, "")
//
// An object without a whole state is in no backup only if Search.Failures is empty.
package lostobjects
