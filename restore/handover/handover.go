package handover

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// Options name the master that hands over, and the place that the standby reads. Data, Repository and Place are
// required.
type Options struct {
	Data       string // path of the master's Data.fs
	Repository backend.Dir
	Blobs      incremental.BlobOptions // of the last backup
	// BackUp makes the last backup, with those blobs. nil: it has no other options.
	BackUp func(context.Context) (incremental.BackupResult, error)
	// Place is what the standby follows; it may be the repository itself.
	Place backend.Place
	// PlaceName identifies Place in the offer, which other hosts read: without a key or other options of this host.
	// "": its String.
	PlaceName string
	// Ship brings the place up to date with the repository; nil when it is the repository.
	Ship func(context.Context) error
	// Alone makes the live backup of the repository stop, and keeps others from beginning until release is called;
	// nil: there is none.
	Alone func(context.Context) (release func(), err error)
	// Standby is the host that takes over, when several would; or HOST:DATA.FS.
	Standby string
	// Wait is how long to wait for the standby; 0 is DefaultWait. After it the offer is withdrawn.
	Wait time.Duration
	// Poll is the time between two reads of the place; 0 is DefaultPoll.
	Poll time.Duration
	// WaitForReport is how long to wait, once the standby has taken over, for its report that it is the master; 0 is
	// DefaultWaitForReport. Nothing depends on the report but Result.Promoted.
	WaitForReport time.Duration
	// DryRun reports the plan, and changes nothing.
	DryRun  bool
	Version string
	Log     *slog.Logger
	Now     func() time.Time
}

// The defaults of Options.
const (
	DefaultWait          = 5 * time.Minute
	DefaultPoll          = 500 * time.Millisecond
	DefaultWaitForReport = 15 * time.Second
)

// Result is the outcome of a handover.
type Result struct {
	Data string `json:"data"`
	// State is "handed-over", "withdrawn", "none" (there was no offer to withdraw) or "possible" (in a dry run).
	State     string `json:"outcome"`
	Already   bool   `json:"already_handed_over,omitempty"` // it had been handed over before
	Successor string `json:"successor_host"`
	Place     string `json:"target"`
	Lineage   string `json:"lineage"`
	Epoch     int    `json:"successor_epoch"` // the successor's
	repository.Boundary
	LastTime time.Time `json:"last_time,omitzero"`
	// Promoted: the standby has reported that it is the master.
	Promoted bool `json:"promoted"`
}

// The states of a Result.
const (
	HandedOver = "handed-over"
	Withdrawn  = "withdrawn"
	None       = "none"
	Possible   = "possible"
)

// handover is one run on the master.
type handover struct {
	Options
	master node.State     // by the log of the repository
	alone  func()         // ends what Options.Alone has begun; nil before
	offer  history.Record // of this master, as the repository has it; the zero Record when none is out
}

// Run makes a standby the master and this master a standby, with nothing lost and nothing copied whole. It holds
// ZODB's lock, so that no ZEO server writes meanwhile, makes the last backup, and offers the role. A crash leaves, at
// each point:
//
//	backed up, shipped   a master, with a newer backup perhaps
//	offered              a master that does not back up; a further run withdraws the offer and makes another
//	offer shipped        the same; the standby may take it, now or later, as long as it is not withdrawn
//	withdrawn            the same; a further run finds that it was withdrawn, and copies that
//	copied               the outcome stands in both logs; if the offer was taken, a further run makes this a standby
//	cut                  the same, and Data.fs ends with its last commit
//	demoted              a standby
//
// The points of the last backup, from the package incremental, lie before "backed up".
//
// Errors are of the kind Refused when this node is no master or a server holds the lock, Gap when no standby would
// take over, Diverged when a transaction was committed to Data.fs after the offer.
func Run(ctx context.Context, o Options) (Result, error) {
	h, err := newHandover(o)
	if err != nil {
		return Result{}, err
	}
	if err := durable.MustBeMounted(h.Data); err != nil {
		return Result{}, err
	}
	if _, err := os.Stat(h.Data); err != nil { // no lock file is left beside a mistyped path
		return Result{}, err
	}
	lock, busy := filestorage.AcquireLock(h.Data)
	if busy == nil {
		defer lock.Release()
	}
	if res, done, err := h.already(ctx); done || err != nil { // when a watch has the lock, this node was the master
		return res, err
	}
	if busy != nil {
		return Result{}, h.refuseLocked(ctx, busy)
	}
	if h.DryRun {
		return h.rehearse(ctx)
	}
	defer func() {
		if h.alone != nil {
			h.alone()
		}
	}()
	if err := h.handOver(ctx); err != nil {
		return Result{}, err
	}
	// From here on another host is the master: a signal must not keep this one from becoming a standby.
	if err := h.demote(context.WithoutCancel(ctx)); err != nil {
		return Result{}, err
	}
	res := h.result(HandedOver)
	err = lock.Release()
	res.Promoted = h.waitForReport(ctx)
	return res, err
}

// Cancel withdraws an offer as long as nobody has taken it. It needs no lock.
func Cancel(ctx context.Context, o Options) (Result, error) {
	h, err := newHandover(o)
	if err != nil {
		return Result{}, err
	}
	_, done, err := h.already(ctx)
	if err == nil && !done {
		if h.offer.Entry == nil {
			return h.result(None), nil
		}
		if err = h.withdraw(ctx, errWithdrawn); errors.Is(err, errWithdrawn) {
			return h.result(Withdrawn), nil
		}
	}
	if err != nil {
		return Result{}, err
	}
	successor := h.offer.Offer.SuccessorHost
	return Result{}, fault.New(fault.Refused, "%s has taken over already: the offer cannot be withdrawn", successor).
		Keeping("nothing was changed").
		Remedy("do not start ZEO here; to finish the handover, repeat this command without --cancel\n"+
			"to get the role back afterwards, hand over from %s", successor)
}

func newHandover(o Options) (*handover, error) {
	if backend.AbilitiesOf(o.Place).Has(backend.IsArchive) {
		return nil, fault.New(fault.Refused, "%s is an archive: it cannot decide which host is the master", o.Place).
			Keeping("nothing was changed").
			Remedy("let the standby follow a target that creates files exclusively, and give that with --target")
	}
	h := &handover{Options: o}
	h.Log = cmp.Or(h.Log, slog.New(slog.DiscardHandler))
	h.Wait = cmp.Or(h.Wait, DefaultWait)
	h.Poll = cmp.Or(h.Poll, DefaultPoll)
	h.WaitForReport = cmp.Or(h.WaitForReport, DefaultWaitForReport)
	if h.Now == nil {
		h.Now = time.Now
	}
	if h.BackUp == nil {
		h.BackUp = func(ctx context.Context) (incremental.BackupResult, error) {
			return node.Backup(ctx, incremental.BackupOptions{Data: h.Data, Repository: h.Repository, Blobs: h.Blobs,
				Version: h.Version, Log: h.Log, Now: h.Now})
		}
	}
	if h.Ship == nil {
		h.Ship = func(context.Context) error { return nil }
	}
	var err error
	h.Data, err = filepath.Abs(o.Data)
	return h, err
}

// already reads which master this node is, and its offer, by its state and by the log of its repository. done: it has
// handed over before.
func (h *handover) already(ctx context.Context) (res Result, done bool, err error) {
	st, ok, err := node.ReadState(ctx, h.Data)
	if err != nil {
		return res, false, err
	}
	standby := ok && st.Role == node.Standby
	m, err := node.OfMaster(ctx, h.Data, repository.ReadLog(h.Repository))
	if err != nil {
		return res, false, err
	}
	h.master = m.State
	if ok && !standby && st.Epoch() > m.Epoch() { // the repository does not have the promotion yet
		h.master = st
	} else if m.Last.Entry != nil && m.Last.Kind == history.Offered {
		h.offer = m.Last
	}
	if h.offer.Entry != nil && h.offer.IsMigrated() { // the place may have it only after a listing
		_, _ = repository.ReadLog(h.Place).Listing(ctx) // outcome reports a place that cannot be read
	}
	switch {
	case standby && h.offer.Entry != nil && follows(st, h.offer.Ref()):
		res = h.result(HandedOver)
		res.Already, res.Promoted = true, h.promoted(ctx)
		return res, true, nil
	case standby:
		err = fault.New(fault.Refused, "%s is a standby (%s): only a master hands over", h.Data,
			node.StatePath(h.Data)).
			Keeping("nothing was changed").
			Remedy("run handover on the master\n"+
				"if the master is lost: %s", fault.Run("promote", "--data", h.Data))
	case h.master.Lineage == "":
		err = fault.New(fault.Gap, "%s has no backup of %s", h.Repository, h.Data).Keeping("nothing was changed").
			Remedy("if this is the wrong repository, specify the repository of this master\n"+
				"if there is no backup yet, make the first one: %s", fault.Run("backup"))
	case h.offer.Entry != nil && !h.isTarget(h.offer.Offer.Target):
		err = fault.New(fault.Usage, "the role was offered in %s, not in %s", h.offer.Offer.Target, h.target()).
			Keeping("nothing was changed").
			Remedy("use the same options as before, with --to %s", h.offer.Offer.Target)
	}
	return res, false, err
}

// follows reports whether a standby stands at an entry, or follows a promotion behind it.
func follows(st node.State, entry history.Ref) bool {
	return st.Applied.Entry == entry ||
		slices.ContainsFunc(st.Zeros.Turns(), func(t history.Turn) bool { return t.Fork == entry })
}

// target returns the name of the place as an offer has it.
func (h *handover) target() string { return history.Printable(cmp.Or(h.PlaceName, h.Place.String())) }

// isTarget reports whether the name in an offer is that of the place. Earlier releases wrote its String.
func (h *handover) isTarget(name string) bool {
	return name == h.target() || name == history.Printable(h.Place.String())
}

func (h *handover) result(state string) Result {
	res := Result{Data: h.Data, State: state, Place: h.Place.String(), Lineage: h.master.Lineage,
		Epoch: h.master.Epoch() + 1, Boundary: h.master.Applied.Boundary}
	if h.offer.Entry != nil {
		res.Successor = h.offer.Offer.SuccessorHost
	}
	if res.LastTID != 0 {
		res.LastTime = res.LastTID.Time()
	}
	return res
}
