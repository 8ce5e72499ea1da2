package transport

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
)

// shipment is a run for one target; ship has its steps. The shipment compares the two logs and copies entries in
// order. Its parts do the other jobs. A part keeps its own state, and values that are constant during the run. A value
// that the run changes, such as from, log or hint, must be an argument of each call: a stored copy would become stale.
type shipment struct {
	ShipOptions
	where string
	host  string      // this one
	mine  *sync.Mutex // held while a run for any target changes the log of the repository

	own   *history.Log  // of the repository
	from  history.Sight // of own
	data  string        // path of the live Data.fs; "": it is on another host
	lacks history.Name  // the last increment that the repository has lost

	target backend.Place
	log    *history.Log // of the target
	hint   hints.Target
	there  history.Sight // of log
	before history.Ref   // head of log when the run began
	sent   history.Ref   // the same when the last run had sent everything

	news        repository.News // of a bucket, when the run began
	isQuiet     bool            // see readNews
	isNew       bool            // the target was an empty directory when the run began
	hadBackups  bool            // by the hint
	isBegunAnew bool            // by this run, which has used up Anew
	sendsOlder  func() bool     // see ShipOptions.SkipsOlder

	// created waits for the entries under way. Until then their goroutine owns log, hint, dat and shipped.
	created func() creation
	settled func() error // waits for settleJournals

	// The parts.
	files    uploader
	blobs    blobSender
	patches  patchChooser
	dat      datWriter
	names    nameCopier
	reports  damageReporter
	audit    auditNotes
	locks    *locks
	progress *progressMeter

	// The outcome.
	shipped  []string // the data files that this run has published
	standbys standbyReport
	damage   error // see ShipOptions.Findings
}

// ship brings the target up to date, and remembers what it learned.
func (s *shipment) ship(ctx context.Context) error {
	// Lock the target against other runs of this host, and open it.
	lock, err := backend.LockFile(ctx, s.Repository.Path(hints.ShipLock(TargetName(s.where))), "target "+s.where)
	if err != nil {
		return err
	}
	defer lock.Close()
	target, err := Open(s.where, s.Connect)
	if err != nil {
		return err
	}
	s.target = crashpoint.Wrap(ctx, target)
	defer s.target.Close()
	s.locks, err = openLocks(ctx, s.route(), backend.StorageOf(target))
	if err != nil {
		return err
	}
	if err := backend.Require(s.target, backend.CanCreateExclusively, "the log"); err != nil {
		return err
	}
	if err := mustBeMounted(ctx, s.target, s.where, s.Connect); err != nil {
		return err
	}
	s.log = repository.OpenLog(s.target)

	// Continue from what the last run knew.
	recalled := hints.ReadTarget(ctx, s.Repository, TargetName(s.where))
	if err := s.adoptHint(ctx, recalled, lock.Died()); err != nil {
		return err
	}
	s.makeParts(target)
	s.sendsOlder = sync.OnceValue(func() bool {
		return s.All && (s.SkipsOlder == nil || !s.SkipsOlder(ctx, s.where, s.target))
	})

	// Copy the entries that the target is missing, each after its data.
	err = s.readNews(ctx)
	if err == nil && !s.isIdle(ctx) {
		err = s.run(ctx)
	}

	// Do what can wait until all entries are there.
	if err == nil {
		err = s.finish(ctx)
	}
	if err == nil {
		err = s.checkStandbys(ctx)
	}
	if err == nil || fault.IsDamage(err) {
		s.reports.collect(ctx, &s.hint, s.from.Line().At.Name, s.targetState())
	}
	if err == nil && s.Findings && !s.hint.Sound {
		known := s.reports.knownDamage(ctx, &s.hint)
		s.damage = errors.Join(known, s.damage)
	}
	if !errors.Is(err, backend.ErrNotExclusive) && !s.target.Durable() {
		isNew := s.hint.Warnings.IsNewReason("durable", "no")
		s.Log.Log(ctx, warnIf(isNew), "this server cannot make files durable (no fsync@openssh.com, or none for "+
			"directories): a power failure there may lose the last files that it received", "target", s.where)
	}

	// Leave a hint for the next run, also after a failure.
	s.noteOutcome(recalled, err)
	if isWorthSaving(s.hint, recalled) {
		remember(ctx, s.Repository, s.Log, s.hint)
	}
	if err != nil {
		return err
	}
	return s.names.namesError()
}

// finish completes a target that has all entries: its .dat, names, notes, locks and earlier blobs. Then it removes
// temporary files.
func (s *shipment) finish(ctx context.Context) error {
	if head := s.hint.Log.Head; head == s.before && head != s.sent {
		// The run that created the last entry has not finished. The removal also makes the names in the log durable.
		if err := s.target.Remove(ctx, s.files.named(head.Path(), head.SHA256).temp); err != nil {
			return err
		}
	}
	if s.Replaced {
		if err := s.settleJournals(ctx)(); err != nil {
			return err
		}
	}
	if err := s.dat.complete(ctx); err != nil {
		return err
	}

	state := s.targetState()
	s.names.send(ctx, &s.hint, state, state.hasNewChain)
	if s.data != "" {
		s.names.fetch(ctx, &s.hint)
	}
	s.reports.forward(ctx, &s.hint, s.from.Line().At.Name, state)
	s.noteSource(ctx)
	s.audit.noteUsed(ctx, s.newestEpoch())
	s.audit.noteIdentity(ctx, &s.hint, state.hasNewChain)
	s.hint.OtherHistory = ""

	if err := s.renewLocks(ctx); err != nil {
		return err
	}
	if err := s.blobs.sendEarlierBlobs(ctx, &s.hint, s.log, state); err != nil {
		return err
	}
	if s.hint.Unswept || !s.isNew && (!state.isKnown || state.hasNewChain) {
		sweeper{route: s.route()}.sweep(ctx, &s.hint)
	}
	return nil
}

// renewLocks extends the object locks of a target with lock=.
func (s *shipment) renewLocks(ctx context.Context) error {
	if err := s.locks.prove(ctx, s.there.Chain, false); err != nil {
		return err
	}
	failure, err := s.locks.extendLocks(ctx, &s.hint, lockedRun{
		before:     s.before,
		head:       s.hint.Log.Head,
		chain:      s.from.Chain,
		isNew:      s.isNew,
		hasResumed: s.files.resumed != 0,
		isRepeated: s.Known || s.IsRepeated,
		findings:   s.Findings,
	})
	s.damage = failure
	return err
}

// checkStandbys adds the standbys of the target to the outcome, if a check is due.
func (s *shipment) checkStandbys(ctx context.Context) (err error) {
	check := standbyCheck{
		route:    s.route(),
		own:      s.own,
		from:     s.from,
		before:   s.before,
		news:     s.news,
		isQuiet:  s.isQuiet,
		isForced: s.Statuses || len(s.shipped) > 0,
		findings: s.Findings,
	}
	s.standbys, err = check.readStatuses(ctx, &s.hint)
	return err
}

// result returns what was done, also after a failure of ship.
func (s *shipment) result() TargetResult {
	return TargetResult{
		Target:     s.where,
		Increments: append([]string{}, s.shipped...), // an empty list in JSON, never null
		Sent:       s.files.sent,
		Resumed:    s.files.resumed,
		BlobBytes:  s.blobs.sent,
		Standbys:   append([]repository.StandbyStatus{}, s.standbys.statuses...),
		Lags:       s.standbys.lags,
	}
}

// makeParts makes the parts that need no I/O to begin. It needs the open target, and follows adoptHint.
func (s *shipment) makeParts(opened backend.Place) {
	r := s.route()
	s.progress = &progressMeter{route: r, observer: s.Progress}
	s.files = uploader{route: r, progress: s.progress}
	s.blobs = blobSender{route: r, progress: s.progress}
	s.patches = patchChooser{route: r, isWanted: WantsPatches(s.where, s.Patches)}
	s.dat = datWriter{route: r, own: s.own}
	s.names = nameCopier{route: r, all: s.All}
	s.reports = damageReporter{route: r, own: s.own, id: hashOf(TargetName(s.where)), findings: s.Findings}
	s.audit = auditNotes{route: r, all: s.All, configured: s.Configured, afterBackup: s.AfterBackup,
		hadBackups: s.hadBackups, mount: mountFinder(opened)}
}

func (s *shipment) route() route {
	return route{repo: s.Repository, host: s.host, target: s.target, where: s.where, logger: s.Log}
}

// newestEpoch returns the newest epoch of the repository. readSource has refused a repository without one.
func (s *shipment) newestEpoch() history.Epoch { return s.from.Epochs[len(s.from.Epochs)-1] }

// targetState is what a shipment knows of its target at one moment. The parts decide by it whether they can trust the
// hint, or must ask the target.
type targetState struct {
	isKnown     bool // an earlier run has completed the target, which has lost no entry since
	wasFresh    bool // when the run began, the target was empty or ended with the first entry of an epoch
	hasChain    bool // the target had a full backup when its log was last read
	hasNewChain bool // this run has sent a full backup
	isQuiet     bool // see shipment.readNews
}

func (s *shipment) targetState() targetState {
	return targetState{
		isKnown:     s.sent != history.Ref{},
		wasFresh:    s.isNew || s.before.Number == 0,
		hasChain:    s.there.Chain != history.Name{},
		hasNewChain: s.dat.hasNewChain,
		isQuiet:     s.isQuiet,
	}
}

// warnIf returns the level for a problem. Cron mails each warning, so a known problem is only information.
func warnIf(isNew bool) slog.Level {
	if isNew {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// hashOf returns a short name for a long one.
func hashOf(name string) string { return hints.TargetID(name) }
