// Package rollback keeps the two records that a recovery in place leaves beside Data.fs. They are not in the
// repository, which may be full or read-only.
//
// An [Intent] lets the next recovery continue an interrupted one. A [Pending] rollback gives the next backup the
// consent of --replaced, whichever command makes that backup:
//
//	if pending := rollback.ReadPending(ctx, data); pending.IsUnrecorded() {
//		options = pending.Consent(options)
//	}
//
// Both are written atomically and durably. A record that cannot be read gives no consent.
package rollback
