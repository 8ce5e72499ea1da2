package round

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/backend/lockfile"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/transport/live"
)

// lockPoll is the time between two checks of a run that waits for a lock, or for a live backup.
const lockPoll = 100 * time.Millisecond

// backUpWithLock does the part of a round that excludes other backups. If a live backup runs, it works beside that.
func (m *Master) backUpWithLock(ctx context.Context) (Result, error) {
	if m.Backup.Replaced && !m.isStandby() && m.IsRolledBack(ctx) { // no journal can continue, so the service waits
		resume, err := StopBackups(ctx, m.DB.Data, m.Repository, "backup --replaced")
		if err != nil {
			return Result{}, err
		}
		defer resume()
		return m.backUpWithDueFull(ctx)
	}

	if (m.Backup.Replaced || m.Backup.Adopt) && m.isServiceWithoutBackup() {
		resume, err := service.Pause(ctx, m.DB.Data, "backup") // so the service starts its job again afterwards
		if err != nil {
			return Result{}, err
		}
		defer resume()
	}

	lock, err := m.lockOrLive(ctx)
	switch {
	case err != nil:
		return Result{}, err
	case lock != nil:
		defer lock.Close()
	case m.isBeyondLive():
		m.isBesideLive = true
		m.waitsForLock = true
	default:
		return m.nameBesideLive(ctx)
	}
	return m.backUpWithDueFull(ctx)
}

// lockOrLive keeps a live backup from beginning. It returns no lock and no error if one runs, and this command has
// work beside it.
func (m *Master) lockOrLive(ctx context.Context) (lock *backend.Lock, err error) {
	repo := m.Repository
	var busy error
	err = m.retryWhileLocked(ctx, func() error {
		if lock, err = live.Lock(ctx, repo); !errors.Is(err, fault.Busy) {
			return err
		}
		isLive, _ := repository.IsLive(repo)
		isAside := backend.IsLocked(repo.Path(lockfile.Aside))
		switch {
		case !isLive && m.waitsForLock:
			return err
		case !isLive, m.Backup.Adopt, m.Name == nil && !m.isBeyondLive():
			busy = m.liveIsRunning(err)
		case m.isBeyondLive() && isAside:
			busy = fault.New(nil, "a handover or a recovery in place is running").Because(err)
		case m.isBeyondLive() && errors.Is(err, lockfile.ErrElsewhere):
			busy = m.liveIsRunning(err)
		}
		return nil
	})
	if err == nil {
		err = busy
	}
	return lock, err
}

// liveIsRunning adds the next steps to the refusal of the lock for live backups.
func (m *Master) liveIsRunning(busy error) error {
	if errors.Is(busy, lockfile.ErrElsewhere) {
		return fault.New(nil, "").Because(busy).
			Remedy("if that host is the master, stop the backups on this one\n%s", fault.NextStep(busy))
	}
	if isLive, err := repository.IsLive(m.Repository); !isLive && err == nil {
		return fault.New(nil, "another backup is running").Because(busy).Remedy("wait until it has finished")
	}
	from := slices.Concat(m.targets, []string{m.Repository.String()})[0]
	return fault.New(nil, "a live backup is running").Because(busy).
		Remedy("it copies every commit by itself; to wait until a standby has them: %s\n"+
			"to back up by hand beside it, add --name, --full or --deep",
			fault.Run("wait", "--from", from, "-f", m.DB.Data))
}

// isServiceWithoutBackup reports whether the service runs, and its live backup has ended, as it does after a refusal.
func (m *Master) isServiceWithoutBackup() bool {
	isLive, err := repository.IsLive(m.Repository)
	return !isLive && err == nil && !m.isStandby() && service.Runs(m.DB.Data)
}

// retryWhileLocked calls do. If this run waits for locks, it repeats the call while another run holds one, until the
// timeout has passed.
func (m *Master) retryWhileLocked(ctx context.Context, do func() error) (err error) {
	if !m.waitsForLock {
		return do()
	}
	stopped := clock.Poll(ctx, m.Timeout, lockPoll, func() bool {
		err = do()
		return !errors.Is(err, fault.Busy)
	})
	if errors.Is(err, fault.Busy) {
		err = fault.New(nil, "timed out after %s", m.Timeout).Because(err).
			Remedy("run this command again when that run has finished, or give a longer --timeout")
	}
	return cmp.Or(stopped, err)
}

// StopBackups makes the service or a live backup save the last commits, and keeps every backup from starting until
// resume is called.
func StopBackups(ctx context.Context, data string, repo backend.Dir, command string) (resume func(), err error) {
	resumeService, err := service.Pause(ctx, data, command)
	if err != nil {
		return nil, err
	}
	release, err := live.StepAside(ctx, repo)
	if fault.IsUnwritable(err) { // then no backup runs there either
		return resumeService, nil
	}
	if err != nil {
		resumeService()
		return nil, app.Keeping(err, "nothing was changed")
	}
	return func() {
		release()
		resumeService()
	}, nil
}
