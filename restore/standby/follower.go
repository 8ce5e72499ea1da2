package standby

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/restore/clientcache"
	"zodbrepl/restore/node"
)

// follower is a Data.fs that follows a repository, while its lock is held. It decides the order of the work. Each of
// its parts has one job, and none refers to the follower.
type follower struct {
	state     *stateFile
	local     *dataFile
	index     *dataIndex
	source    *source
	journals  *journalReader
	blobs     *blobCopier
	retired   *retiredBlobs
	publisher *publisher

	// These fields never change; followerOptions describes them.
	data         string
	src          backend.Place
	queueSize    int
	spool        int
	accepts      bool
	promoting    bool
	givesUp      bool
	ignoresLater bool
	allowed      func(context.Context) error
	before       func(context.Context) error
	summary      func(context.Context, Undone) string
	version      string
	observer     Observer
	logger       *slog.Logger
	now          func() time.Time

	applied    int    // increments
	wasCurrent bool   // this run has seen that nothing was missing
	single     bool   // a blob could not be copied: the increments before its own are applied one by one
	spare      []byte // the buffer of the step before, for the next one

	acceptance string        // the id that an offer of the master must name, "" when none is accepted
	noDrain    bool          // a promotion does without what is not applied
	undrained  error         // why a promotion has not applied the journal to its end
	patience   time.Duration // how long the source may take to show an increment that was being applied; 0: a day
}

// followerOptions are the options of newFollower. data, observer, logger and now are required.
type followerOptions struct {
	data     string        // path of Data.fs
	src      backend.Place // nil: none
	version  string        // of the program, for entries
	observer Observer
	logger   *slog.Logger
	now      func() time.Time

	queueSize int // PromoteOptions.QueueSize

	// For a watch:
	spool         int  // WatchOptions.Spool
	accepts       bool // the node takes over when the master offers its role
	blobs         BlobOptions
	searchesBlobs bool                                 // see blobCopier.searches
	readers       Readers                              // nil: none
	allowed       func(context.Context) error          // called before each replay, unless nil; an error prevents it
	before        func(context.Context) error          // WatchOptions.BeforeReplay
	summary       func(context.Context, Undone) string // WatchOptions.Summary

	// For a promotion:
	promoting    bool
	givesUp      bool          // the operator has asked to do without what is not applied
	ignoresLater bool          // files of a later format are skipped
	patience     time.Duration // the first value of follower.patience
}

// newFollower returns a follower that has opened nothing yet.
func newFollower(o followerOptions) *follower {
	if o.src != nil {
		o.src = backend.Answering(o.src, backend.Limits{Moved: o.observer.Moved})
	}
	if o.allowed == nil {
		o.allowed = func(context.Context) error { return nil }
	}

	state := &stateFile{data: o.data, promoting: o.promoting}
	from := &source{place: o.src, observer: o.observer, logger: o.logger, now: o.now}
	disk := &blobDisk{}
	return &follower{
		state:    state,
		local:    &dataFile{path: o.data, state: state, observer: o.observer, logger: o.logger},
		index:    &dataIndex{data: o.data, readers: o.readers, logger: o.logger},
		source:   from,
		journals: &journalReader{data: o.data, src: o.src, logger: o.logger, now: o.now},
		blobs: &blobCopier{data: o.data, src: o.src, options: o.blobs, promoting: o.promoting, accepts: o.accepts,
			searches: o.searchesBlobs, disk: disk, observer: o.observer, logger: o.logger},
		retired: &retiredBlobs{data: o.data, src: o.src, grace: o.blobs.Grace, disk: disk, observer: o.observer,
			logger: o.logger, now: o.now},
		publisher: &publisher{data: o.data, source: from},

		data:         o.data,
		src:          o.src,
		queueSize:    o.queueSize,
		spool:        cmp.Or(o.spool, defaultSpool),
		accepts:      o.accepts,
		promoting:    o.promoting,
		givesUp:      o.givesUp,
		ignoresLater: o.ignoresLater,
		allowed:      o.allowed,
		before:       o.before,
		summary:      o.summary,
		version:      o.version,
		observer:     o.observer,
		logger:       o.logger,
		now:          o.now,

		noDrain:  o.givesUp,
		patience: o.patience,
	}
}

// open takes the lock of Data.fs and makes Data.fs what its state claims: it finishes or cuts off the work of a run
// that died. The source has the increment of that work. prepare adopts a Data.fs without a state.
func (s *follower) open(ctx context.Context) (err error) {
	if err := s.readState(ctx); err != nil {
		return err
	}
	if err := s.local.acquireLock(ctx); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			s.local.close()
		}
	}()
	if err := s.readState(ctx); err != nil { // a promotion may have come between
		return err
	}
	if err := s.state.current.Rejoin.Unfinished(s.data); err != nil {
		return err
	}
	if s.state.current.Condition.Name == "" { // the first full may take hours
		s.state.current.Condition = node.Condition{Name: node.ConditionBehind, Since: s.now().UTC(),
			Message: "the first run of watch has not finished"}
	}
	if s.src != nil && (!s.promoting || s.state.current.Next != nil) { // otherwise look does it, within DrainLimit
		limited, cancel := context.WithTimeout(ctx, cmp.Or(s.patience, 24*time.Hour))
		s.state.current.Locate(limited, s.src)
		cancel()
	}
	if err := s.state.current.Migrate(s.data, s.logger); err != nil {
		return s.state.unwritable(err)
	}
	if err := s.blobs.useBlobs(ctx, &s.state.current); err != nil {
		return err
	}
	s.local.ownTail = s.hasBegun(ctx)
	if err := durable.Remove(s.data+node.StageExt, node.StatePath(s.data)+durable.TempSuffix); err != nil {
		return err
	}
	if err := s.resume(ctx); err != nil {
		return err
	}
	err = s.state.identify(ctx)
	if s.accepts && err == nil {
		limited, cancel := context.WithTimeout(ctx, answerLimit) // ZEO clients wait to read
		defer cancel()
		if why := s.publisher.cannotDecide(limited, true); why != nil {
			s.logger.Warn("no handover is accepted in this repository", "repository", s.src, "err", why)
		} else {
			s.acceptance = acceptanceOf(s.state.current.Node, s.src.String())
		}
	}
	return err
}

// readState reads the state. It refuses that of a promoted node.
func (s *follower) readState(ctx context.Context) error {
	if err := s.state.read(ctx); err != nil || s.state.current.Role != node.Promoted {
		return err
	}
	if s.src != nil {
		sight := s.source.look(ctx, &s.state.current)
		if v := history.Judge(history.Promote, s.view(ctx, sight)); v.Rule == history.Superseded {
			return Refusal(v, s.state.current)
		}
	}
	return fault.New(fault.Refused, "%s was promoted at %s: this node is a master", s.data,
		s.state.current.Promotion.When()).
		Keeping("nothing was applied").
		Remedy("disable watch on this host, and start its backups instead\n"+
			"if another host has been promoted since, make this host its standby: %s", s.local.rejoin("REPOSITORY"))
}

// hasBegun reports whether the log has the entry with which this node begins its epoch: a promotion died before the
// state had its end. The node is the master since then, and what its server has committed is no divergence.
// Without a log that can be read, the empty transactions of that promotion show the same.
func (s *follower) hasBegun(ctx context.Context) bool {
	p := s.state.current.Promoting
	if p == nil || p.Entry == nil {
		return false
	}
	if clientcache.HasOnlyEmptyEnd(ctx, s.data, s.state.current.Applied.Position) {
		return true
	}
	if s.src == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.patience, 24*time.Hour))
	defer cancel()
	r, err := repository.ReadLog(s.src).Read(ctx, p.Entry.Name)
	return err == nil && r.Ref() == p.Entry.Ref()
}

// resume opens Data.fs, and reconciles it with its state: a run or a poll may have ended between an intent and its
// claim.
func (s *follower) resume(ctx context.Context) error {
	err := s.local.openFile()
	switch {
	case s.state.current.Applied.Position > 0 && errors.Is(err, filestorage.ErrNotFileStorage):
		return s.state.diverged(err.Error())
	case err != nil:
		return err
	}
	r := reconciliation{local: s.local, src: s.src, patience: s.patience, promoting: s.promoting, noDrain: s.noDrain,
		logger: s.logger}
	return r.reconcile(ctx)
}

// prepare makes Data.fs what its state claims. It adopts a Data.fs without a state.
func (s *follower) prepare(ctx context.Context) error {
	if s.state.current.Next != nil {
		if err := s.resume(ctx); err != nil {
			return err
		}
	}
	if s.src != nil && s.local.file != nil && s.state.current.Applied.Position == 0 && s.local.found == 0 {
		a := adoption{local: s.local, source: s.source, promoting: s.promoting, ignoresLater: s.ignoresLater,
			logger: s.logger, now: s.now}
		return a.adopt(ctx)
	}
	return s.local.unchanged()
}

// needIndex brings the index in memory up to the applied position.
func (s *follower) needIndex(ctx context.Context) error {
	return s.index.update(ctx, s.local.file, s.state.current)
}
