package restore

import (
	"os"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// sign signs the complete result at a path, unless it has damage. Its time goes back by less than a second. A failure
// fails no recovery: only the owner of a file may set its time.
func (r *recovery) sign(path string, ext filestorage.Extent) {
	if r.inherited() != nil {
		return
	}
	if err := setFraction(path, continuity.Signature(ext.End, ext.Last, r.zeros, lastRollback(r.chain))); err != nil {
		r.Log.Info("cannot set the modification time by which a later recovery recognises this one", "data", r.Output,
			"err", err)
	}
}

// lastRollback returns the newest rollback that led to a chain, or the zero name.
func lastRollback(chain []repository.Increment) history.Name {
	if full := chain[0].Entry; full != nil {
		return full.Data.LastRollback()
	}
	return history.Name{}
}

// setFraction sets the modification time of a file back to the last time with that fraction of a second.
func setFraction(path string, fraction time.Duration) error {
	f, err := durable.Open(path, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}

	signed := fi.ModTime().Add(-fraction).Truncate(time.Second).Add(fraction)
	accessed, modified := unix.NsecToTimeval(time.Now().UnixNano()), unix.NsecToTimeval(signed.UnixNano())
	return unix.Futimes(int(f.Fd()), []unix.Timeval{accessed, modified})
}
