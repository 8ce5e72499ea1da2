// Package backfill copies older chains into a copy that already has the newest one. A shipment only extends the end
// of a log; this package fills the holes before it, from any copies of the same history. Package placement selects the
// chains.
//
//	res, err := backfill.Run(ctx, backfill.Options{Target: target, Donors: copies, ...})
//
// It promises:
//
//   - The target gets only entries of its own timeline. Its newest chain is not touched, so backups and standbys
//     continue meanwhile.
//   - A chain that a prune has given up there is sent only with GivenUpToo, or if it has a name. No prune removes such
//     a chain knowingly: the file of the name was lost.
//   - An entry is created after its blobs, its list and its data, each verified by the hash in the log.
//   - A run that dies leaves the beginning of a chain, which can be recovered. The next run continues there.
//   - Each blob directory is listed at most once, unless a prune runs meanwhile.
package backfill

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/placement"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Options name a target and the copies that may have its older chains.
type Options struct {
	Target backend.Place
	Dir    string          // of the target on this host; "": it is on another one
	Donors []backend.Place // in the order in which they are asked for a file
	// Repository is the one from which this host ships. It has the lock, the records of the audit, and the files that
	// are on their way between two other hosts.
	Repository backend.Dir
	Retains    placement.Policy
	// OnlyGaps sends only the chains that the target misses, from its first one on, or from the entry From, and
	// without the entries in Expired. Otherwise it gets all that it retains.
	OnlyGaps bool
	From     history.Name
	Expired  []history.Range
	// GivenUpToo, without OnlyGaps, also sends the retained chains that a prune has given up in the target.
	GivenUpToo bool

	Patches  bool // the target takes patches
	Space    *reserve.Guard
	Progress backend.Progress // of each full backup; nil: none
	Log      *slog.Logger
}

// Result is what a run has sent, and what it could not.
type Result struct {
	Increments               []string // the data files that were published
	Sent, Resumed, BlobBytes int64
	Unsent                   []Unsent
	Unread                   []Unread
	// Expired are the chains of which the target has not all, and that its policy does not retain.
	Expired []placement.Verdict
	// GivenUp are the chains that only Options.GivenUpToo would send, the oldest first.
	GivenUp []repository.Stamp
}

// Unread is a donor whose chains are not known.
type Unread struct {
	Copy string
	Err  error
}

// Unsent is a retained chain of which the target is still missing all or a part.
type Unsent struct {
	Chain repository.Stamp
	Err   error
}

// IsFault reports whether something is wrong. A sound site may also have chains that this run cannot send.
func (u Unsent) IsFault() bool {
	return !errors.Is(u.Err, backend.ErrSealed) && !u.IsUnsuited()
}

// IsUnsuited reports whether the chain is sound, and has no place in this target.
func (u Unsent) IsUnsuited() bool { return errors.Is(u.Err, errUnsuited) }

var (
	// errUnsuited is the kind of the error for a sound chain that has no place in this target.
	errUnsuited = errors.New("the chain does not suit the target")
	// errUnsendable is the kind of an error that concerns one chain. Any other error ends the run.
	errUnsendable = errors.New("the chain cannot be sent")
	// errOutdated says that the marks of the target have changed since the plan.
	errOutdated = errors.New("the plan is outdated")
)

func unsendable(err error) error { return fault.New(errUnsendable, "").Because(err) }

// Run sends the chains that the target is missing and retains, the newest first. The error is a failure of the target.
// The result is valid even then.
func Run(ctx context.Context, o Options) (res Result, _ error) {
	if o.GivenUpToo && o.Retains == nil { // without a policy, what was given up would count as expired
		o.Retains = func(points []time.Time) []bool { return slices.Repeat([]bool{true}, len(points)) }
	}
	donors, unread := openDonors(ctx, o.Donors)
	res.Unread = unread
	if ctx.Err() != nil || !o.OnlyGaps && hasAllEnds(ctx, o, donors) {
		return res, ctx.Err()
	}

	id, err := senderID(ctx, o)
	if err != nil {
		return res, err
	}
	lock, err := backend.LockFile(ctx, o.Repository.Path("zodbrepl.ship-"+id+".lock"), "target "+o.Target.String())
	if err != nil {
		return res, err
	}
	defer lock.Close()

	files := newCopier(ctx, o, id)
	unmarked := map[history.Name]bool{}
	for err = errOutdated; err == errOutdated; {
		err = res.fill(ctx, o, donors, files, unmarked)
	}
	res.Unread = append(unread, res.Unread...)
	res.Sent = files.sent.Load()
	res.Resumed = files.resumed.Load()
	res.BlobBytes = files.blobBytes.Load()
	return res, err
}

// fill makes a plan from the target as it is now, and carries it out. unmarked is sender.unmarked.
func (res *Result) fill(ctx context.Context, o Options, donors []*donor, files *copier,
	unmarked map[history.Name]bool) error {
	res.Unread = nil
	prunes := catalog.WatchPrunes(ctx, o.Target)
	log, err := openLog(ctx, o.Target)
	if err != nil || log == nil {
		return err
	}
	donors, res.Unread = log.related(ctx, donors)
	chains, err := res.plan(ctx, log, donors, o)
	if err != nil {
		return err
	}

	s := &sender{Options: o, log: log, donors: donors, files: files, prunes: prunes, unmarked: unmarked,
		blobs: blobSender{files, newBlobIndex(o.Target)}, isFresh: map[repository.Stamp]bool{}}
	res.Unsent, err = s.sendAll(ctx, inOrder(chains, o.Patches))
	res.Increments = append(res.Increments, s.published...)
	return err
}
