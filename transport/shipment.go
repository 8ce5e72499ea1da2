package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"sync"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/hintfacts"
	"zodbrepl/internal/repo/keyinput"
	"zodbrepl/internal/repo/layers"
	"zodbrepl/internal/repo/legacy"
	"zodbrepl/internal/sys/crashpoint"
)

// shipment is a run for one target.
type shipment struct {
	ShipOptions
	where string
	host  string      // this one
	mine  *sync.Mutex // held while a run for any target changes the log of the repository

	own  *history.Log  // of the repository
	from history.Sight // of own
	data string        // path of the live Data.fs; "": it is on another host

	target backend.Place
	log    *history.Log // of the target
	hint   hints.Hint
	there  history.Sight // of log
	before history.Ref   // head of log when the run began
	sent   history.Ref   // the same when the last run had sent everything

	news    repository.News // of a bucket, when the run began
	isQuiet bool            // see readNews
	locks   *locks          // nil without lock=

	isNew bool         // the target was an empty directory when the run began
	lacks history.Name // the last increment that the repository has lost
	begun int          // entries whose files this run has sent
	dat   unlisted
	plan  plan
	// created waits for the entries under way. Until then these, the target's log and its hint are theirs.
	created func() creation
	// early waits for the blobs that travel before their batch, and returns the full that lists them if all are there.
	early     func() history.Name
	earlyErr  error        // why the target has not stored them; early sets it
	settled   func() error // waits for settleJournals
	reporting sync.Mutex   // held by report
	res       TargetResult
	damage    error // see ShipOptions.Findings
	namesSent bool  // by this run
	namesErr  error // see sendNames

	isForwarded  bool // see forwardDamage
	hadBackups   bool // by the hint
	isEmptyNoted bool // see noteEmptied
	isBegunAnew  bool // by this run, which has used up Anew
}

// ship locks the target against other runs of this host, and remembers what it learned.
func (s *shipment) ship(ctx context.Context) error {
	id := hashOf(TargetName(s.where))
	lockName := s.Repository.Path("zodbrepl.ship-" + id + ".lock")
	lock, err := backend.LockFile(lockName, "target "+s.where)
	if err != nil {
		return err
	}
	defer lock.Close()
	target, err := OpenWith(s.where, s.Connect)
	if err != nil {
		return err
	}
	s.target = crashpoint.Wrap(ctx, target)
	defer s.target.Close()
	if err := s.openLocks(ctx, layers.Storage(target), id); err != nil {
		return err
	}
	if err := backend.Require(s.target, backend.CanCreateExclusively, "the log"); err != nil {
		return err
	}
	if err := mustBeMounted(ctx, s.target, s.where, s.Connect); err != nil {
		return err
	}
	s.log = repository.OpenLog(s.target)
	recalled := hints.Read(ctx, s.Repository, hints.TargetPrefix+id)
	if err := refuseForgottenKey(s.where, recalled.Exclusive); err != nil {
		return err
	}
	s.hint, s.sent = recalled, recalled.Log.Head
	s.hadBackups = s.sent != history.Ref{}
	if !s.hadBackups {
		if err := keyinput.RefuseStray(ctx, s.target, s.where); err != nil {
			return err
		}
	}
	hintfacts.SetWantsPatches(&s.hint, wantsPatches(s.where, s.Patches))
	s.hint.Unswept = recalled.Unswept || lock.Died()
	// A host of the first release writes no entry when it is promoted. Only a listing of the log shows that.
	if s.hint.Older || s.hint.Migrated && legacy.MayBeOvertaken(ctx, s.target, s.hint.Log.Head.Epoch) {
		s.hint.Log = history.Hint{}
	}
	if err = s.readNews(ctx); err == nil && !s.isIdle(ctx) {
		err = s.run(ctx)
	}
	if err == nil {
		err = s.finish(ctx)
	}
	if err == nil || fault.IsDamage(err) {
		s.collectDamage(ctx, id)
	}
	if err == nil && s.Findings && !s.hint.Sound {
		s.damage = errors.Join(s.knownDamage(ctx), s.damage)
	}
	if !s.hint.Migrated && legacy.WasMigrated(s.target) {
		s.hint.Migrated, s.hint.Older = true, s.hint.Older || err != nil // then its statuses may not have been read
	}
	if errors.Is(err, backend.ErrNotExclusive) {
		s.hint.Exclusive = ""
	} else if !s.target.Durable() {
		isNew := s.reported().IsNewReason("durable", "no")
		s.Log.Log(ctx, warnIf(isNew), "this server cannot make files durable (no fsync@openssh.com, or none for "+
			"directories): a power failure there may lose the last files that it received", "target", s.where)
	}
	if err != nil { // the next run completes what this one has not
		s.hint.Log = history.Hint{}
		if s.sent != (history.Ref{}) {
			s.hint.Log = recalled.Log
		}
	}
	if s.hint.Log.Head != recalled.Log.Head || s.hint.Exclusive != recalled.Exclusive ||
		s.hint.Seen != recalled.Seen || s.hint.Unswept != recalled.Unswept || s.hint.Older != recalled.Older ||
		s.hint.Migrated != recalled.Migrated || s.hint.Names != recalled.Names ||
		s.hint.Undamaged != recalled.Undamaged ||
		s.hint.NamesEpoch != recalled.NamesEpoch || s.hint.News != recalled.News || s.hint.Sound != recalled.Sound ||
		s.hint.EarlierBlobs != recalled.EarlierBlobs || !maps.Equal(s.hint.Told, recalled.Told) {
		remember(ctx, s.ShipOptions, hints.TargetPrefix+id, s.hint)
	}
	return cmp.Or(err, s.namesError())
}

// reported returns the problems of the target that earlier runs have warned about.
func (s *shipment) reported() *fault.Tracker { return hintfacts.Warnings(&s.hint) }

// warnIf returns the level for a problem. Cron mails each warning, so a known problem is only information.
func warnIf(isNew bool) slog.Level {
	if isNew {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// hashOf returns a short name for a long one.
func hashOf(name string) string {
	h := fnv.New64a()
	h.Write([]byte(name))
	return fmt.Sprintf("%016x", h.Sum64())
}

// prepare proves, before anything is uploaded, that the target can create names exclusively. A target without a log
// must be empty; then its blobs travel while its log is begun, and with All it gets the chains of repozo.
func (s *shipment) prepare(ctx context.Context) error {
	isNew := len(s.there.Epochs) == 0
	if isNew {
		if err := s.checkEmpty(ctx); err != nil {
			return err
		}
		if err := s.noteEmptied(ctx); err != nil {
			return err
		}
		s.hint.Exclusive = "" // it may be another server under the same name
	}
	if err := s.proveLocks(ctx, isNew); err != nil {
		return err
	}
	if name := s.target.String(); s.hint.Exclusive != name {
		if err := backend.ProveExclusive(ctx, s.target); err != nil {
			return err
		}
		if s.BeforePlain != nil && s.hint.Exclusive == "" && KeyOf(s.where) == "" {
			s.BeforePlain(s.where, s.Log)
		}
		s.hint.Exclusive = name
	}
	if err := legacy.Migrate(ctx, s.target, s.Log); err != nil {
		return err
	}
	if isNew {
		s.sendEarly(ctx)
	}
	if isNew && s.All {
		return s.sendRepozo(ctx)
	}
	return nil
}

// begin copies the entry that begins an epoch.
func (s *shipment) begin(ctx context.Context, name history.Name) error {
	r, err := s.own.Read(ctx, name)
	if err == nil {
		_, _, err = s.log.Append(ctx, r.Entry) // when another host was faster, the judge will see it
	}
	return err
}

// close ends the newest epoch of the target for a promotion.
func (s *shipment) close(ctx context.Context, promotion string) error {
	if err := s.completeDat(ctx); err != nil {
		return err
	}
	for _, t := range s.from.Line().Turns {
		if t.Promotion != promotion {
			continue
		}
		r, err := s.own.Read(ctx, t.Zero.Name)
		if err == nil {
			_, _, err = s.log.Append(ctx, history.ClosedFor(r.Entry, s.there.Hint().Head))
		}
		return err
	}
	return fault.New(fault.Gap, "%s does not have the promotion %s", s.own, promotion).Keeping("nothing was sent").
		Remedy("ship from a repository that has this promotion")
}

// finish does what can wait until all entries are there.
func (s *shipment) finish(ctx context.Context) error {
	if head := s.hint.Log.Head; head == s.before && head != s.sent {
		// The run that created the last entry has not finished. The removal also makes the names in the log durable.
		if err := s.target.Remove(ctx, s.named(head.Path(), head.SHA256).temp); err != nil {
			return err
		}
	}
	if s.Replaced {
		if err := s.settleJournals(ctx)(); err != nil {
			return err
		}
	}
	if err := s.completeDat(ctx); err != nil {
		return err
	}
	s.sendNames(ctx, s.dat.full)
	s.fetchNames(ctx)
	s.forwardDamage(ctx)
	s.noteSource(ctx)
	s.noteUsed(ctx)
	hintfacts.ClearOtherHistory(&s.hint)
	if err := s.extendLocks(ctx); err != nil {
		return err
	}
	if err := s.sendEarlierBlobs(ctx); err != nil {
		return err
	}
	if s.hint.Unswept || !s.isNew && (s.sent == (history.Ref{}) || s.dat.full) {
		s.sweep(ctx)
	}
	return s.readStatuses(ctx)
}
