package main

import (
	"context"
	"errors"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// A backup with --full, --deep or --replaced runs beside a live backup, under the lock of the repository. The live
// backup continues its journal meanwhile, and then goes on from the new entry. Either of them may ship that entry.

// isBeyondLive reports whether the command asks for more than a live backup does by itself.
func (o *backupOptions) isBeyondLive() bool { return o.full || o.deep || o.replaced }

// lockOrLive keeps a live backup from beginning. It returns no lock and no error if one runs, and this command has
// work beside it.
func (b *backup) lockOrLive(ctx context.Context) (lock *backend.Lock, err error) {
	repo, busy := b.base.Repository, error(nil)
	err = b.patiently(ctx, func() error {
		if lock, err = live.Lock(ctx, repo); !errors.Is(err, fault.Busy) {
			return err
		}
		isLive, _ := repository.IsLive(repo)
		isAside := backend.IsLocked(repo.Path(lockfile.Aside))
		switch {
		case !isLive && b.isPatient:
			return err
		case !isLive, b.adopt, !b.name.Given && !b.isBeyondLive():
			busy = b.liveIsRunning(err)
		case b.isBeyondLive() && isAside:
			busy = fault.New(nil, "a handover or a recovery in place is running").Because(err)
		case b.isBeyondLive() && errors.Is(err, lockfile.ErrElsewhere):
			busy = b.liveIsRunning(err)
		}
		return nil
	})
	if err == nil {
		err = busy
	}
	return lock, err
}

// deltaBeforeFull puts the commits of the live backup's journal into a delta, if --full is about to replace that
// journal. A standby that does not have them counts its lag from the oldest. The entry of a delta has that time, and
// the entry of a full backup does not.
func (b *backup) deltaBeforeFull(ctx context.Context, o incremental.BackupOptions) {
	if b.isBesideLive && o.Full && !o.Replaced {
		o.Full, o.Deep = false, false
		_, _ = b.increment(ctx, o) // the full backup is tried in any case, and reports what still fails
	}
}

// liveIsRunning adds the next steps to the refusal of the lock for live backups.
func (b *backup) liveIsRunning(busy error) error {
	if errors.Is(busy, lockfile.ErrElsewhere) {
		return fault.New(nil, "").Because(busy).
			Remedy("if that host is the master, stop the backups on this one\n%s", fault.NextStep(busy))
	}
	if isLive, err := repository.IsLive(b.base.Repository); !isLive && err == nil {
		return fault.New(nil, "another backup is running").Because(busy).Remedy("wait until it has finished")
	}
	from := slices.Concat(b.targets, []string{b.base.Repository.String()})[0]
	return fault.New(nil, "a live backup is running").Because(busy).
		Remedy("it copies every commit by itself; to wait until a standby has them: %s\n"+
			"to back up by hand beside it, add --name, --full or --deep",
			fault.Run("wait", "--from", from, "-f", b.Data))
}

// isServiceWithoutBackup reports whether the service runs, and its live backup has ended, as it does after a refusal.
func (b *backup) isServiceWithoutBackup() bool {
	isLive, err := repository.IsLive(b.base.Repository)
	return !isLive && err == nil && !b.isStandby && service.Runs(b.Data)
}

// isRolledBack reports whether Data.fs is known to be missing the last transaction that the repository has of it.
func (b *backup) isRolledBack(ctx context.Context) bool {
	saved, err := live.ReadSaved(ctx, b.base.Repository, b.Data)
	if err != nil || saved.Journal.LastTID == 0 { // the backup reports it
		return false
	}
	f, closer, err := filestorage.Open(b.Data)
	if err != nil {
		return false
	}
	defer closer.Close()
	has, isPacked, err := repository.Keeps(ctx, f, saved.Journal.LastTID)
	return err == nil && !has && !isPacked
}

// recordRollback is --replaced for a Data.fs that went back. No journal can continue, so the service waits meanwhile.
func (b *backup) recordRollback(ctx context.Context, backUp func() (backupDocument, error)) (backupDocument, error) {
	resume, err := stopBackups(ctx, b.Data, b.base.Repository, "backup --replaced")
	if err != nil {
		return backupDocument{}, err
	}
	defer resume()
	return backUp()
}

// inTurnWithLive calls ship until no shipment of the live backup is in its way, and adds up the results. It has no
// limit: that shipment may be sending the same full backup, and has its own timeouts.
func (b *backup) inTurnWithLive(ctx context.Context, ship func() ([]transport.TargetResult, error)) (
	total []transport.TargetResult, err error) {
	isShipping := func(target string) bool {
		return backend.IsLocked(b.base.Repository.Path(hints.ShipLock(transport.TargetName(target))))
	}
	for {
		earlier := total
		total, err = ship()
		for i := range min(len(earlier), len(total)) {
			total[i].Increments = append(earlier[i].Increments, total[i].Increments...)
			total[i].Sent += earlier[i].Sent
			total[i].Resumed += earlier[i].Resumed
			total[i].BlobBytes += earlier[i].BlobBytes
		}
		if !errors.Is(err, lockfile.ErrHere) {
			return total, err
		}

		b.base.Log.Info("waiting for a shipment of the live backup", "repository", b.base.Repository)
		for isBusy := true; isBusy; isBusy = slices.ContainsFunc(b.targets, isShipping) {
			if err := clock.Sleep(ctx, namePause); err != nil {
				return total, err
			}
		}
	}
}
