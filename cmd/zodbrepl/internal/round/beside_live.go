package round

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/finding"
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
func (m *Master) isBeyondLive() bool { return m.Backup.Full || m.Backup.Deep || m.Backup.Replaced }

// deltaBeforeFull puts the commits of the live backup's journal into a delta, if --full is about to replace that
// journal. A standby that does not have them counts its lag from the oldest. The entry of a delta has that time, and
// the entry of a full backup does not.
func (m *Master) deltaBeforeFull(ctx context.Context, o incremental.BackupOptions) {
	if m.isBesideLive && o.Full && !o.Replaced {
		o.Full = false
		o.Deep = false
		_, _ = m.backUp(ctx, o) // the full backup is tried in any case, and reports what still fails
	}
}

// sendInTurnWithLive sends until no shipment of the live backup is in its way, and adds up the results. It has no
// limit: that shipment may be sending the same full backup, and has its own timeouts.
func (m *Master) sendInTurnWithLive(ctx context.Context, shipment transport.ShipOptions) (
	total []transport.TargetResult, err error) {
	isShipping := func(target string) bool {
		return backend.IsLocked(m.Repository.Path(hints.ShipLock(transport.TargetName(target))))
	}
	for {
		earlier := total
		total, err = m.send(ctx, shipment)
		for i := range min(len(earlier), len(total)) {
			total[i].Increments = append(earlier[i].Increments, total[i].Increments...)
			total[i].Sent += earlier[i].Sent
			total[i].Resumed += earlier[i].Resumed
			total[i].BlobBytes += earlier[i].BlobBytes
		}
		if !errors.Is(err, lockfile.ErrHere) {
			return total, err
		}

		m.log().Info("waiting for a shipment of the live backup", "repository", m.Repository)
		for isBusy := true; isBusy; isBusy = slices.ContainsFunc(m.targets, isShipping) {
			if err := clock.Sleep(ctx, lockPoll); err != nil {
				return total, err
			}
		}
	}
}

// nameBesideLive names a moment that the running live backup has copied, with every commit made so far. The name makes
// that backup write an increment. A shipment has to wait for it, since it sends no journal.
func (m *Master) nameBesideLive(ctx context.Context) (named Result, err error) {
	tid, err := datafs.LastTID(ctx, m.DB.Data)
	if err != nil {
		return named, err
	}
	saved, err := m.awaitLive(ctx, func(s live.Saved) (bool, error) { return s.Covers(ctx, m.DB.Data, tid) })
	if err != nil {
		return named, app.Keeping(err, "no name was given")
	}
	res := incremental.BackupResult{Action: "none", Lineage: saved.Lineage, Epoch: saved.Epoch,
		Start: saved.Journal.Position, Boundary: repository.Boundary{Boundary: saved.Journal}}
	if f, ok := finding.Open(ctx, "", m.Repository).Get(finding.BlobsLeftOut); ok && !m.Backup.Blobs.None {
		res.LeftOut = fault.New(fault.Gap, "").Because(f.Err()).Keeping("the transactions are backed up, and named")
	}
	named = Result{BackupResult: res, IsByLive: true}
	if err := m.giveName(ctx, &named); err != nil {
		return Result{}, err
	}
	if len(m.targets) == 0 {
		return named, nil
	}
	_, err = m.awaitLive(ctx, func(s live.Saved) (bool, error) {
		return s.Increment.LastTID >= named.NamedTID || s.Increment == s.Journal && s.Increment != saved.Increment, nil
	})
	if err != nil {
		return named, app.Keeping(err, "the name was given; the live backup ships it with its next increment")
	}
	named.Ship, err = m.Ship(ctx)
	return named, err
}

// awaitLive waits until what the live backup has copied is enough.
func (m *Master) awaitLive(ctx context.Context, enough func(live.Saved) (bool, error)) (s live.Saved, err error) {
	ok := false
	stopped := clock.Poll(ctx, m.Timeout, lockPoll, func() bool {
		if s, err = live.ReadSaved(ctx, m.Repository, m.DB.Data); err == nil && s.Lineage != "" {
			ok, err = enough(s)
		}
		return ok || err != nil
	})
	if err = cmp.Or(stopped, err); err == nil && !ok {
		err = fault.New(fault.Gap, "timed out after %s: the live backup has not stored the last commit", m.Timeout).
			Remedy("if it is writing a full backup, give a longer --timeout\notherwise check it: %s",
				fault.Run("status", "--data", "DATA.FS"))
	}
	return s, err
}
