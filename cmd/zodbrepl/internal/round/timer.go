package round

import (
	"context"
	"errors"
	"sync"
	"time"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// timerInterval is the time between two backups that zodbrepl-backup.timer starts.
const timerInterval = time.Minute

// timer has the time of the next backups that replace those of the systemd timer. All databases of a command share it.
type timer struct {
	mu   sync.Mutex // held during those backups
	next time.Time  // zero: no upkeep has begun
}

// replaceTimer makes the backups that the systemd timer would start, until stop is called. Cron's next run does not
// wait for the upkeep of this one, but the timer starts none until this one has ended. stop waits for a running
// backup.
func (m *Master) replaceTimer(ctx context.Context) (stop func()) {
	if !m.IsStartedByTimer {
		return func() {}
	}

	waiting, cancel := context.WithCancel(ctx)
	var backups sync.WaitGroup
	backups.Go(func() {
		for clock.Sleep(waiting, m.timer.untilNext()) == nil {
			m.backUpForTimer(ctx)
		}
	})
	return func() {
		cancel()
		backups.Wait()
	}
}

func (t *timer) untilNext() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.next.IsZero() {
		t.next = time.Now().Add(timerInterval)
	}
	return time.Until(t.next)
}

// backUpForTimer backs up all databases of the command, unless that was done during the upkeep of another one.
func (m *Master) backUpForTimer(ctx context.Context) {
	m.timer.mu.Lock()
	defer m.timer.mu.Unlock()
	if time.Now().Before(m.timer.next) {
		return
	}
	m.timer.next = time.Now().Add(timerInterval)

	var err error
	_ = clock.Poll(ctx, timerInterval/2, time.Second, func() bool { // a prune locks the repository for a moment
		err = m.backUpAgain(ctx)
		return !errors.Is(err, fault.Busy)
	})
	if err != nil && ctx.Err() == nil {
		m.log().Warn("a backup during housekeeping failed; the next run retries", "repository", m.Repository,
			"err", err, "next", fault.Next(err))
	}
	if m.Group != nil {
		m.Group.BackUpOthers(ctx, m.DB.Name)
	}
}

// backUpAgain backs up and ships what is new, without the options that apply only once.
func (m *Master) backUpAgain(ctx context.Context) error {
	next := *m
	next.Name = nil
	next.waitsForLock = false
	next.isBesideLive = false
	next.Backup.Full = false
	next.Backup.Deep = false
	next.Backup.Blobs.Deep = false
	next.Backup.Adopt = false
	next.Backup.Replaced = false

	lock, err := next.lockOrLive(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	_, err = next.BackUpAndShip(ctx)
	return err
}
