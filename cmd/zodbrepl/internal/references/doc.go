// Package references checks the references between the configured databases of a site. A pack or a recovery of one
// database can remove an object to which another one refers.
//
// [CheckFit] follows a recovery, [BrokenInto] serves a repair, and [Recheck] and [Veto] precede a prune:
//
//	if err := references.Veto(ctx, db, keep, log); err != nil {
//		return err // the expired chains may have the only copy of such an object
//	}
//
// The package writes nothing but the finding about broken references.
package references
