// Package round puts the work of a master in order: the backup, its shipment, and the upkeep of the copies. round.go
// has that order for each command, and the one table of the jobs of the upkeep.
//
// Cron's commands run one round, and the live backup runs its steps in loops:
//
//	res, err := round.RunBackup(ctx, round.Options{DB: db, State: state}, print)
//
// A command that needs only a backup, as a handover does, calls the steps of a [Master].
//
// The round promises:
//
//   - No backup waits for the upkeep, which holds no lock of a backup.
//   - A copy is pruned only after its due audit, and not while another run takes that turn.
//   - A full disk is pruned, also if the backup or the shipment has failed.
//   - A long fill delays no audit and no prune.
//   - With nothing due, the upkeep reads only this host's files.
package round
