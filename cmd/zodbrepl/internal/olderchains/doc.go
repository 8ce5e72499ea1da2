// Package olderchains is the part of ship --all that concerns the chains before the newest. It chooses the copies from
// which they are read, and reports the chains that were not sent. Package backfill copies them.
//
// A new target that takes all chains of the repository gets them with its shipment, in their order. All other targets
// get them after the shipment:
//
//	shipment.SkipsOlder = sender.AreSkipped
//	results, err := transport.Ship(ctx, shipment)
//	err = errors.Join(err, sender.Send(ctx, results))
package olderchains
