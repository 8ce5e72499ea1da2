package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"time"

	"zodbrepl/incremental"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
)

// timerInterval is that of zodbrepl-backup.timer.
const timerInterval = time.Minute

// isStartedByTimer reports whether a packaged systemd timer has started this backup.
func isStartedByTimer() bool { return strings.HasPrefix(os.Getenv("TRIGGER_UNIT"), "zodbrepl-backup") }

// housekeeping runs the audit turns and the daily prunes that follow the backups of one command. They hold no lock of
// the backup, so cron's next run does not wait for them. A systemd timer starts no run until this one has ended, so
// this one then makes the backups that the timer would have started.
//
// A nil housekeeping runs nothing: it belongs to one of those backups.
type housekeeping struct {
	backUpOthers func(ctx context.Context, storage string) // all other databases of the command; nil: there are none

	queueMu sync.Mutex // several databases are backed up at once
	queue   []*backup  // see fillOrQueue

	mu   sync.Mutex // held during a round of backups
	next time.Time  // when the next round is due; zero: no work has begun
}

// run calls work, and returns when that and the backups beside it have ended.
func (h *housekeeping) run(ctx context.Context, b *backup, work func()) {
	if h == nil {
		return
	}
	if !isStartedByTimer() {
		work()
		return
	}
	working, done := context.WithCancel(ctx)
	var backups sync.WaitGroup
	defer backups.Wait()
	defer done()
	backups.Go(func() {
		for clock.Sleep(working, h.untilNext()) == nil {
			h.backUp(ctx, b)
		}
	})
	work()
}

// fillOrQueue fills the gaps in the copies of a database. That may take hours, so with several databases it is left
// to fillQueued, which follows the backups of all.
func (h *housekeeping) fillOrQueue(ctx context.Context, b *backup) {
	if h == nil || h.backUpOthers == nil {
		h.fill(ctx, b)
		return
	}
	h.queueMu.Lock()
	defer h.queueMu.Unlock()
	h.queue = append(h.queue, b)
}

func (h *housekeeping) fillQueued(ctx context.Context) {
	for _, b := range h.queue {
		h.fill(ctx, b)
	}
}

func (h *housekeeping) fill(ctx context.Context, b *backup) {
	h.run(ctx, b, func() { b.audit.Fill(ctx) })
}

func (h *housekeeping) untilNext() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.next.IsZero() {
		h.next = time.Now().Add(timerInterval)
	}
	return time.Until(h.next)
}

func (h *housekeeping) backUp(ctx context.Context, b *backup) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().Before(h.next) { // the housekeeping of another database has made this round
		return
	}
	h.next = time.Now().Add(timerInterval)

	var err error
	_ = clock.Poll(ctx, timerInterval/2, time.Second, func() bool { // a prune locks the repository for a moment
		err = b.again(ctx)
		return !errors.Is(err, fault.Busy)
	})
	if err != nil && ctx.Err() == nil {
		b.base.Log.Warn("a backup during housekeeping failed; the next run retries", "repository", b.base.Repository,
			"err", err, "next", fault.Next(err))
	}
	if h.backUpOthers != nil {
		h.backUpOthers(ctx, b.Storage)
	}
}

// again backs up and ships what is new, without the options that apply only once.
func (b *backup) again(ctx context.Context) error {
	o, next := *b.backupOptions, *b
	o.name.Given = false
	o.full, o.deep, o.replaced = false, false, false
	next.backupOptions = &o
	next.isPatient = false
	next.isBesideLive = false
	next.base.Full = false
	next.base.Deep = false
	next.base.Blobs.Deep = false
	next.base.Adopt = false
	next.base.Replaced = false

	lock, err := next.lockOrLive(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	_, err = next.backUpAndShip(ctx, incremental.DueFull{})
	return err
}

// auditTurn takes the turns of the audit that are due, and reports whether they have healed a copy.
func (b *backup) auditTurn(ctx context.Context) (hasHealed bool) {
	b.housekeeping.run(ctx, b, func() { hasHealed = b.audit.Turn(ctx) })
	return hasHealed
}
