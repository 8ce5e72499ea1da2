package sftp

import (
	"context"
	"sync"
	"time"
)

// Small files that were written wait for each other, and for one syncfs: see shell. If zodbrepl makes it, that proves
// them durable, and they were closed when they were written. After any other they stay open, and each gets its own
// fsync. That has little left to do, reports every error, and does all of the work if the command did nothing.
const (
	batchSize = 512 // files that do not wait for more
	minBatch  = 64  // fewer take longer together than each by itself
)

// batches are the small files of a session that are written and not yet durable.
type batches struct {
	sync.Mutex
	writing int    // files that are being written
	waiting int    // files that were written since the last syncfs began
	next    *batch // theirs
	running bool   // a syncfs is under way
	refused bool   // the account has no shell, or the command takes too long: no file waits
	shell   shell
}

// batch is the files that wait for the same syncfs.
type batch struct {
	ended   chan struct{} // closed when they need not wait longer
	durable bool          // they are
}

// inBatch writes a small file to a directory, and waits until it is a good moment for its fsync. It reports whether
// the file needs none.
func (s *session) inBatch(ctx context.Context, dir string, write func() error) (durable bool, err error) {
	b := &s.batches
	b.Lock()
	if b.writing++; b.writing+b.waiting == minBatch && !b.refused {
		go b.shell.open(s, dir)
	}
	b.Unlock()
	err = s.ask(ctx, write)
	b.Lock()
	b.writing--
	if err == nil {
		if b.waiting == 0 {
			b.next = &batch{ended: make(chan struct{})}
		}
		b.waiting++
	}
	own := b.next
	s.endBatch(dir)
	b.Unlock()
	if err != nil {
		return false, err
	}
	select {
	case <-own.ended:
		return own.durable, nil
	case <-ctx.Done(): // what follows returns the error
	case <-s.ctx.Done():
	}
	return false, nil
}

// endBatch asks for a syncfs if enough files wait for it, or all that are under way. It is called with the lock.
func (s *session) endBatch(dir string) {
	b := &s.batches
	more := b.running || b.writing > 0 && b.waiting < batchSize
	if b.waiting == 0 || more && !b.refused {
		return
	}
	own, worthIt := b.next, b.waiting >= minBatch || b.shell.proves.Load()
	b.waiting = 0
	if b.refused || !worthIt {
		close(own.ended)
		return
	}
	b.running = true
	go func() {
		done := s.syncAll(dir)
		b.Lock()
		b.running, b.refused = false, !done
		own.durable = done && b.shell.proves.Load()
		close(own.ended)
		s.endBatch(dir)
		b.Unlock()
		if !done {
			s.openPlaces(smallChannels)
		}
	}()
}

// proves reports whether the next syncfs will prove files durable that are sent now.
func (b *batches) proves() bool {
	b.Lock()
	defer b.Unlock()
	return !b.refused && b.shell.proves.Load()
}

// syncAll makes everything durable on the file system of a directory, and reports whether the host did so in time.
func (s *session) syncAll(dir string) bool {
	s.flushing.Add(1)
	defer s.flushing.Add(-1)
	answer := make(chan bool, 1)
	go func() { answer <- s.batches.shell.sync(s, dir) }()
	select {
	case done := <-answer:
		return done
	case <-time.After(s.timing.Sync):
	case <-s.ctx.Done():
	}
	return false
}
