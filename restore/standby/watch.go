package standby

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/node"
)

// WatchOptions are the options of Watch. Source and Data are required.
type WatchOptions struct {
	Source backend.Place // the repository that is followed; standby statuses are written to it
	Data   string        // path of the standby's Data.fs
	// Once ends the watch after one poll.
	Once bool
	// Spool is the number of raw bytes up to which a verified increment is kept in memory and applied from there; a
	// larger one is decoded twice. 0 is 32 MiB.
	Spool int
	// Interval is the pause between two polls of the source; 0 is DefaultInterval.
	Interval time.Duration
	// LiveInterval is the pause between two looks at the journal of a master that backs up live; 0 is
	// DefaultLiveInterval. Nothing else is looked at more often.
	LiveInterval time.Duration
	// Hint is the path of the repository when it is a local directory: a new entry in its log ends the pause. "":
	// none.
	Hint string
	// RefuseIfAddress lists IP addresses that only the master may have, or names of hosts, which are resolved.
	RefuseIfAddress []string
	// AcceptHandover: the node becomes the master when its master hands over to it. Each run accepts offers under an
	// id of its own, so with Once there is none to accept. When the node has become the master, the shell runs Exec,
	// unless "", to start ZEO.
	AcceptHandover bool
	Exec           string
	// Repository is the one that the node will back up into as the master; "": it is not known. No handover is
	// accepted while it would refuse that.
	Repository backend.Dir
	// QueueSize is PromoteOptions.QueueSize, for a promotion that died and that the watch finishes.
	QueueSize int
	Blobs     BlobOptions
	// BeforeReplay is called before increments are applied; an error prevents it until the next poll. nil: nobody is
	// asked. What a journal brings does not wait for it.
	BeforeReplay func(context.Context) error
	// CompleteCommand adds the options that select the database to a command in the next step of a condition, which
	// is stored as text. nil: the commands stay as they are.
	CompleteCommand func(fault.Command) fault.Command
	// Summary returns a text for the listing of the transactions that a rollback has undone. May be nil.
	Summary func(context.Context, Undone) string
	Readers Readers // nil: none; not with Once
	// Observer, when set, is notified of the progress of the watch.
	Observer Observer
	Version  string           // of the program, for the entries of a promotion
	Log      *slog.Logger     // nil: discarded
	Now      func() time.Time // nil: time.Now
}

// The defaults of WatchOptions.Interval and WatchOptions.LiveInterval.
const (
	DefaultInterval     = 10 * time.Second
	DefaultLiveInterval = 50 * time.Millisecond
)

const (
	// promotionPoll is the pause between two looks at a promotion that is under way.
	promotionPoll = 200 * time.Millisecond
	// asidePoll is the pause after which a watch checks again whether a promotion waits for its lock. Each look wakes
	// an idle host, and six wake-ups a second cost more than 0.1 % of a core.
	asidePoll = 500 * time.Millisecond
)

// WatchResult is the end of a watch, also of one that failed.
type WatchResult struct {
	Increments int        `json:"applied_count"` // applied by this run
	State      node.State `json:"state"`
	// TookOver: this node is the master now, since its master handed over, or a promotion that had died is finished.
	TookOver bool `json:"took_over,omitempty"`
	// LeftOut is the error of a run with Once whose standby has the transactions, and no directory for their blobs.
	LeftOut error `json:"-"`
}

// Watch lets the Data.fs follow the source, until ctx is done, which is no error, or for one poll. It holds ZODB's
// lock on the Data.fs all the time.
//
// Without Once, it also ends when this node has become the master, by a promotion or a handover, which is no error.
//
// It returns an error of the kind Refused or Diverged as soon as it must not follow any more. A gap, a bad increment,
// a source that cannot be read and a promotion of another host that has not ended end it only with Once. Otherwise
// they become the condition in the state file, in the log and in the standby status, and the next poll tries again.
//
// While nothing is new, a poll reads one name. A source that has lost its files, as an empty mount point has, shows
// the same until the whole log is looked at: it becomes a condition within a minute. bucket.go has the pace for a
// source that charges for each request.
//
// A crash leaves what succession.go and the tables of follower.append and follower.replace say; the next Watch or
// Promote finishes it or cuts it off.
func Watch(ctx context.Context, o WatchOptions) (WatchResult, error) {
	w := &watcher{WatchOptions: o}
	w.Log = cmp.Or(w.Log, slog.New(slog.DiscardHandler))
	w.Interval = cmp.Or(w.Interval, DefaultInterval)
	w.LiveInterval = cmp.Or(w.LiveInterval, DefaultLiveInterval)
	if w.Now == nil {
		w.Now = time.Now
	}
	if w.Observer == nil {
		w.Observer = unobserved{}
	}
	var err error
	w.Data, err = filepath.Abs(o.Data)
	if err != nil {
		return WatchResult{}, err
	}
	if err := durable.MustBeMounted(w.Data); err != nil {
		return WatchResult{}, err
	}
	if st, _, err := node.ReadState(ctx, w.Data); err == nil && st.Unserved && o.AcceptHandover {
		return w.serve(ctx, st)
	}
	if err := backend.RequireUnsealed(o.Source); err != nil {
		return WatchResult{}, err
	}
	if err := node.CheckAddresses("refuse-if-address", o.RefuseIfAddress); err != nil {
		return WatchResult{}, err
	}
	if err := w.notMaster(ctx); errors.Is(err, fault.Refused) {
		return WatchResult{}, err
	}
	if node.PromotionUnderWay(w.Data) {
		return WatchResult{}, node.SteppedAside(w.Data)
	}
	inner, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go w.stepAside(inner, cancel)
	w.follower = w.newFollower()
	defer w.follower.local.close() // by a panic as well
	var ended error                // the index could not be written, or the lock not be released
	if err = w.follower.open(inner); err == nil {
		w.Observer.Began(w.follower.state.current)
		w.found = w.follower.state.current.Condition
		if w.Readers != nil { // they need no source
			if err := w.follower.needIndex(inner); err != nil && inner.Err() == nil {
				w.Log.Error("clients cannot read the standby yet", "data", w.Data, "err", err)
			}
		}
		err = w.run(inner)
		w.Observer.Ended()
		if w.Readers != nil {
			w.Readers.End()
		}
		ended = w.stop(inner)
	} else {
		w.reportFailedStart(inner, err)
	}
	if inner.Err() != nil && errors.Is(err, inner.Err()) {
		err = nil
		if ctx.Err() == nil {
			if err = context.Cause(inner); !w.Once { // a promotion
				err = w.yielded(ctx)
			}
		}
	}
	if w.tookOver {
		err = w.succeed(ctx, w.follower.state.current)
	}
	res := WatchResult{Increments: w.follower.applied, State: w.follower.state.current, TookOver: w.tookOver}
	if w.Once && err == nil && res.State.Blobs == nil && !w.Blobs.None {
		res.LeftOut = w.follower.blobs.leftOutError(finding.Open(ctx, w.Data, nil))
	}
	return res, errors.Join(err, ended)
}

type watcher struct {
	WatchOptions
	follower *follower
	tookOver bool                     // this node has become the master
	quiet    quiet                    // of the last poll
	live     time.Time                // when the source had a journal last
	deaf     bool                     // the file system does not report its changes
	reread   time.Time                // when a journal that could not be used was read again last
	damage   damagereport.Standby     // see reportDamage
	reported repository.StandbyStatus // the last that was written to the source
	told     time.Time                // when that was; zero: not yet
	twin     bool                     // another host with the same name writes it, too
	found    node.Condition           // in the state file at the start
	own      ownRepository
	problems fault.Tracker // that were logged
}

func (w *watcher) newFollower() *follower {
	return newFollower(followerOptions{
		data:          w.Data,
		src:           w.Source,
		version:       w.Version,
		observer:      w.Observer,
		logger:        w.Log,
		now:           w.Now,
		queueSize:     w.QueueSize,
		spool:         w.Spool,
		accepts:       w.AcceptHandover,
		blobs:         w.Blobs,
		searchesBlobs: !w.Once || w.AcceptHandover,
		readers:       w.Readers,
		allowed:       w.notMaster,
		before:        w.BeforeReplay,
		summary:       w.Summary,
	})
}

// stepAside cancels the watch when a promotion waits for its lock.
func (w *watcher) stepAside(ctx context.Context, cancel context.CancelCauseFunc) {
	for clock.Sleep(ctx, max(asidePoll, w.LiveInterval)) == nil {
		if node.PromotionUnderWay(w.Data) {
			cancel(node.SteppedAside(w.Data))
			return
		}
	}
}

func (w *watcher) run(ctx context.Context) error {
	events, news, frames := w.newsOf()
	if events != nil {
		defer func() { go events.Close() }() // it waits for an Add that hangs
	}
	listened := w.listen(events)
	for {
		// Before the log is read, so that nothing comes between. But a file system that hangs must not keep the watch.
		listened(ctx)
		err := w.notMaster(ctx)
		if err == nil {
			err = w.poll(ctx)
		}
		if w.tookOver {
			w.follower.announce(context.WithoutCancel(ctx))
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		nerr := w.record(ctx, err)
		if w.follower.blobs.leftOut && !w.Once && w.problems.IsNewReason("blobs", "left out") {
			leftOut := w.follower.blobs.withoutBlobs()
			w.Log.Error("following without the blobs", "data", w.Data, "err", leftOut, "next", fault.Next(leftOut))
		}
		if w.Once || isFinal(err) {
			return errors.Join(err, nerr)
		}
		if w.problems.IsNew("record", fault.IdentityOf(nerr)) { // a full disk, say; the next poll tries again
			w.Log.Error("the condition could not be recorded", "data", w.Data, "err", nerr)
		}
		w.Observer.Idle(true)
		if err := w.pause(ctx, news, frames); err != nil {
			return err
		}
		w.Observer.Idle(false)
	}
}

// notMaster refuses when this host has an address of the master. When a name cannot be resolved the error is no
// refusal, but nothing is applied either.
func (w *watcher) notMaster(ctx context.Context) error {
	return node.RefuseAddresses(ctx, w.RefuseIfAddress)
}

// isFinal reports whether an error ends a watch: time alone does not heal it.
func isFinal(err error) bool {
	return (errors.Is(err, fault.Refused) || errors.Is(err, fault.Diverged)) &&
		node.ConditionOf(err).Name != node.ConditionNoMaster
}

// poll applies what is new in the source.
func (w *watcher) poll(ctx context.Context) error {
	s := w.follower
	if s.source.still(ctx, w.quiet) {
		if err := s.local.unchanged(); err != nil {
			return err
		}
		return w.follow(ctx)
	}
	seen := time.Now()
	err := s.prepare(ctx)
	if err == nil && !w.Once { // so that neither a promotion nor the end of the watch has to wait for it
		err = s.needIndex(ctx)
	}
	if err == nil {
		err = s.catchUp(ctx)
	}
	if err == nil {
		rerr := s.retired.removeRetired(ctx, s.local.file, s.state.current)
		if rerr != nil && ctx.Err() == nil {
			w.Log.Warn("cannot remove the blobs that the master's pack has removed", "data", w.Data, "err", rerr)
		}
	}
	w.quiet = quiet{}
	w.tookOver = s.state.current.Role == node.Promoted
	if err == nil && !w.tookOver {
		w.quiet = quiet{s.state.current.Applied.Entry.Next(), seen}
		err = w.follow(ctx)
	}
	return err
}

// stop writes the index, so that a ZEO server starts at once, and releases the lock. It does not begin to build an
// index when ctx is done.
func (w *watcher) stop(ctx context.Context) error {
	s := w.follower
	var err error
	// A run that applied nothing keeps an existing index, which is of this file, perhaps older. A Data.fs that another
	// process has changed keeps the index of that process.
	_, none := os.Stat(s.data + ".index")
	wanted := !w.Once || s.applied > 0 || none != nil
	cheap := s.index.isLoaded() || ctx.Err() == nil
	if s.state.current.Next == nil && wanted && cheap && s.local.unchanged() == nil {
		if err = s.index.save(ctx, s.local.file, s.state.current); ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			err = nil
		}
	}
	return errors.Join(err, s.local.close())
}
