package transport

import (
	"context"
	"errors"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// nameConflict deals with a file in the target that has the name of a file to be published, but other content. It is
// valid only until the next entry is created.
type nameConflict struct {
	route route
	own   *history.Log // of the repository
	log   *history.Log // of the target
	head  history.Ref  // of log
}

// publishing is how long a host may take from the publication of its data to that of the entry. It is more than the
// patience with a broken connection.
const publishing = 10 * time.Minute

// makeRoom renames what has the name of a file to quarantine, unless it belongs to somebody: an entry of the history
// names it, or may do so at any moment.
func (c nameConflict) makeRoom(ctx context.Context, f *file, other error) error {
	r, named, err := c.namedBy(ctx, f.name)
	if err != nil {
		return err
	}
	if named {
		return fault.New(errUnsendable, "%s in the target belongs to the entry %s (host %s), and differs from "+
			"this repository's file of the same name", f.name, r.Name, r.Host).Because(other).
			Keeping("the file in the target is unchanged").
			Remedy("make a full backup, which gets another name: %s; then ship again", fault.Run("backup", "--full"))
	}
	if c.route.checkQuarantine() != nil { // it may be the only copy of a stale master's transactions
		return fault.New(errors.Join(errUnsendable, backend.ErrNameTaken), "%s in the target is a file of another "+
			"host or history, and cannot be renamed there (%v)", f.name, other).
			Keeping("the file in the target is unchanged").
			Remedy("make a full backup, which gets another name: %s; then ship again", fault.Run("backup", "--full"))
	}
	if c.isStaleList(ctx, f.name) {
		return c.quarantine(ctx, f, other)
	}
	h := hints.ReadTakenName(ctx, c.route.repo, c.route.where, f.name)
	if h.Seen.IsZero() || time.Since(h.Seen) < 0 { // or the clock was ahead
		h.Seen = time.Now().UTC()
		remember(ctx, c.route.repo, c.route.logger, h)
	}
	if time.Since(h.Seen) < publishing {
		// other is no cause: its kind would decide the exit code.
		return fault.New(errors.Join(fault.Busy, backend.ErrNameTaken),
			"another host is publishing %s in the target, "+
				"or its entry was never written or is lost (%v)", f.name, other).
			Keeping("the file in the target is unchanged").
			Remedy("wait for a later shipment: it quarantines the file if no entry refers to it after 10 minutes")
	}
	if err := c.quarantine(ctx, f, other); err != nil {
		return err
	}
	return h.Remove(ctx, c.route.repo)
}

// quarantine renames what has the name of a file.
func (c nameConflict) quarantine(ctx context.Context, f *file, other error) error {
	to, err := repository.Quarantine(ctx, c.route.target, f.name)
	if err == nil {
		c.route.logger.Warn("quarantined a file in the target: it has the name of an increment, but no entry "+
			"refers to it", "target", c.route.where, "increment", to, "err", other)
	}
	return err
}

// isStaleList reports whether a file of the target is the blob list of a stale increment. Nobody is publishing that.
func (c nameConflict) isStaleList(ctx context.Context, file string) bool {
	if c.head.Epoch < 2 {
		return false
	}
	repo, err := repository.Open(ctx, c.route.target)
	if err != nil {
		return false
	}
	past, err := repo.Past(ctx)
	return err == nil && slices.ContainsFunc(past.Stale, func(inc repository.Increment) bool {
		list := inc.Entry.Data.Blobs
		return list != nil && list.File == file && repository.CheckBlobs(ctx, c.route.target, inc) == nil
	})
}

// namedBy returns the entry of the target's timeline that names a file. The own log has most of these entries, too.
func (c nameConflict) namedBy(ctx context.Context, file string) (r history.Record, ok bool, err error) {
	listing, err := c.log.Listing(ctx)
	if err != nil {
		return r, false, err
	}
	timeline, err := c.log.Timeline(ctx, c.head)
	if err != nil {
		return r, false, err
	}
	next := c.head
	for _, name := range slices.Backward(listing.Entries) {
		if !timeline.Has(name) {
			continue
		}
		if r, err = c.own.Read(ctx, name); err != nil || r.Ref() != next { // it may have closed the epoch earlier
			r, err = c.log.Read(ctx, name)
		}
		if err != nil {
			return r, false, err
		}
		if r.Data != nil && (r.Data.File == file || r.Data.Blobs != nil && r.Data.Blobs.File == file) {
			return r, true, nil
		}
		if r.Previous != nil {
			next = *r.Previous
		}
	}
	return r, false, nil
}
