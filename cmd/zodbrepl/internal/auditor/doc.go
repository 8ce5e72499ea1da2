// Package auditor decides which copies are audited after backups and shipments. Package audit does the work.
//
// A command reports each outcome to a [Runner], and then gives it a turn:
//
//	a.BackedUp(ctx, err)
//	hasHealed := a.Turn(ctx).HasHealed
//	a.Fill(ctx)
//
// The repository is audited first, because the targets are healed from it. A copy is skipped if its last outcome shows
// that it is unreachable, or that this host may not write there. A turn returns no error, so it cannot fail a backup.
package auditor
