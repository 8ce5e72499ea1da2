package monitor

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/clock"
)

// lockSample is the first object lock to end, of a few files that the newest recovery point needs.
type lockSample struct {
	File     string    `json:"file,omitempty"`        // "": no lock was read
	Until    time.Time `json:"locked_until,omitzero"` // by the clock of this host; zero: File is not locked
	IsDenied bool      `json:"is_denied,omitempty"`   // the account may not read locks

	isDue bool // the lock has ended, or should have been extended long ago
	err   error
}

func (l lockSample) hasFault() bool { return l.isDue || l.err != nil }

// readProtection determines whether a repository is encrypted and locked. Only lock= in the URL asks for the locks.
func (c *Copy) readProtection(ctx context.Context, src backend.Source, full, newest history.Record) {
	traits := backend.AbilitiesOf(src)
	c.IsEncrypted = new(traits.Has(backend.IsEncrypted))
	r, isBucket := src.(*recalled)
	if !isBucket {
		c.IsLocked = new(false)
		return
	}
	if r.locks == nil || traits.Has(backend.IsPast) {
		return
	}
	now := clock.Now(ctx)
	if !r.isBrief {
		r.memo.Lock = r.sampleLocks(ctx, full, newest, now)
	}
	if c.lock = r.memo.Lock; c.lock.File != "" {
		// A new lock exceeds lock= by more than this, so shipments may pause for as long as lock= promises.
		slack := min(r.locks.LockLength()/5, 7*24*time.Hour)
		c.lock.isDue = c.lock.Until.Before(now.Add(slack))
		c.IsLocked, c.LockedUntil = new(!c.lock.Until.IsZero()), c.lock.Until
	}
}

// sampleLocks reads the locks of the oldest files of a chain, which need extensions, and those of the newest.
func (r *recalled) sampleLocks(ctx context.Context, full, newest history.Record, now time.Time) (first lockSample) {
	files := []string{full.Data.File, newest.Name.Path()}
	if newest.Name != full.Name && !newest.Data.Empty() {
		files = append(files, newest.Data.File)
	}
	for _, id := range recalledBlobs(ctx, r, newest) {
		files = append(files, blob.Store.Path(id.OID, id.TID))
	}
	for _, file := range files {
		left, err := r.locks.LockLeft(ctx, file)
		switch until := now.Add(left).UTC().Truncate(time.Second); {
		case errors.Is(err, fs.ErrNotExist): // findFiles and the audit report that
		case errors.Is(err, fs.ErrPermission):
			return lockSample{IsDenied: true}
		case err != nil:
			return lockSample{err: err}
		case left == 0:
			return lockSample{File: file}
		case first.File == "" || until.Before(first.Until):
			first = lockSample{File: file, Until: until}
		}
	}
	return first
}
