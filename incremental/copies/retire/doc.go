// Package retire takes a standby or a target out of service, by removing the records that make a site wait for it.
// It also ends a finding that a person accepts.
//
//	survey := site.Survey(ctx)
//	plan, err := survey.Target(ctx, target) // or survey.Standby
//	if err == nil && !plan.NeedsDiscard {
//		err = plan.Apply(ctx)
//	}
//
// Promises:
//
//   - No backup is changed or removed, and only Apply writes.
//   - A copy that is unreadable, damaged or retired never counts as having a recovery point.
//   - The record by which a copy is known goes last, so the same command completes a run that was killed.
//   - Nothing bars a retired copy. A standby that reports again, or a target that gets a shipment, is a new one.
package retire
