// Package lostwork finds the items that a rollback or a failover gives up, and suggests the commands that get an
// earlier state of an item back. A [Footer] prints such commands once, below a list.
//
//	work := lostwork.Find(ctx, request, "Data.fs", lastKept)
//	lostwork.AddCommands(work, []any{"-f", saved})
//
// The search only reads. It is limited in time, and no content of the database makes it fail.
package lostwork
