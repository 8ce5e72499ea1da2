// Package audit finds out whether a copy has the files that its recovery points need, and puts back those that it has
// lost. It is the same for the master's repository and for every kind of target.
//
// Site.Turn compares names, sizes, storage classes and a sample of locks. Site.Read compares hashes. Both work in
// rounds that several runs share, and keep their progress in package auditstate. Live does the first for the blob
// directory of a master or a standby.
//
// Promises:
//
//   - A file counts as lost only if it was read, and a catalog that is newer than the first doubt still needs it. So
//     what the retention of a copy has removed is never sent again.
//   - What cannot be put back is a finding in that copy. What cannot be examined is a failure in its record.
//   - A crash costs the work of one turn. See package heal for the files.
package audit

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/damagereport"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/health/reserve"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
)

// Site is what the audit of one copy may use.
type Site struct {
	Repository backend.Dir  // the master's own, which has the records
	Copies     []Copy       // that may have a lost file, in the order in which they are asked
	Others     *Others      // are asked after them; nil: none
	Blobs      string       // the live blob directory, which is asked too; "": none
	MayWrite   bool         // this host backs up or ships into the copy
	Reserve    reserve.Site // of which the audit itself adds the copies
	Log        *slog.Logger
}

// Copy is the repository or a target.
type Copy struct {
	Place backend.Place
	Dir   string // its directory on this host, encrypted or not; "": it is on another one
	IsOwn bool   // it is Site.Repository
	Err   error  // why it cannot be opened: Place then only gives its name
	// IsRemembered: only an earlier shipment names it, and neither the settings nor the command.
	IsRemembered bool
	// Policy returns its retention, or nil if that is unknown. It may be nil itself.
	Policy func() Retains

	isFollowed bool // see Followed
}

func (c Copy) isSealed() bool { return backend.AbilitiesOf(c.Place).Has(backend.IsSealed) }

// BacksUpInto reports whether a repository is known to be this host's own, and not a copy that another one fills.
func BacksUpInto(repo backend.Dir) bool {
	_, ok := hints.Backups.LastSuccess(repo)
	return ok
}

// Close closes all copies.
func (s Site) Close() {
	for _, c := range slices.Concat(s.Copies, s.Others.opened()) {
		c.Place.Close()
	}
}

// Result is what a run has found in a copy.
type Result struct {
	Files, Bytes int64 // that were read
	Downloaded   int64 // by Read: Bytes, and the listings, entries and blob lists
	Healed       int
	IsComplete   bool  // the round has ended
	IsWhole      bool  // this run has read all of it
	Damage       error // that is left
	Failure      error // why the copy could not be examined
}

// ErrUnused is a kind of the failure for a copy that has never had a backup. It is not recorded: check reports that.
var ErrUnused = errors.New("the copy has no backup yet")

// errNoLog is a kind of the failure for a copy that has had backups, and may be an empty mount point.
var errNoLog = errors.New("the copy has no log")

// run is one turn on one copy.
type run struct {
	Site
	Copy
	Result
	recheck
	of     auditstate.Of
	depth  auditstate.Depth
	record auditstate.Record
	now    time.Time
	// isSuspected: a shipment has met damage, perhaps in a file of the right size.
	isSuspected bool
	isRetry     bool // see Occasion.Retries

	// doubts are the files that are read from the copy itself, and perhaps replaced. verdicts has those that were
	// read.
	doubts     map[string]bool
	verdicts   map[string]error
	disputed   map[blob.ID]bool
	problem    error            // of the log or a chain, as the last survey has it
	heir       repository.Stamp // see findHeir
	obstacle   error            // the first one to healing
	unlocked   error            // why the locks are not known to hold; the round goes on
	uncompared error            // see compareEntries; the round goes on
	vanished   error            // see unrestored; the round goes on
	awaited    Copy             // the donor that has kept a vanished chain from being given up
	unnoted    error            // see noteChanges
	written    map[string]int   // how often each file was restored
	progress   int              // grows with each of those that may help
	firstFile  string
	space      healingSpace
	unreadable sync.Map              // the copies that are not asked again
	unasked    atomic.Pointer[error] // see handOver
	// isDonorAway: one has failed in a way that may pass, such as a directory that is not mounted.
	isDonorAway atomic.Bool
	overhead    atomic.Int64 // bytes of the listings, entries and blob lists that were read: see metered

	// mustPause ends a survey after it has stored the memo of a chain; nil: never.
	mustPause func(learned repository.Stamp) bool
	// beforeDoubt is the cursor before the first file that has failed its check in Read; nil: none has.
	beforeDoubt *string
}

func (s Site) newRun(ctx context.Context, c Copy, d auditstate.Depth) *run {
	r := &run{Site: s, Copy: c, depth: d, of: auditstate.Of{Repository: s.Repository, Copy: c.Place.String()},
		doubts: map[string]bool{}, verdicts: map[string]error{}, disputed: map[blob.ID]bool{},
		written: map[string]int{}, space: s.newSpace()}
	r.now, _ = clock.Now() // the command has failed without it
	r.now, r.record = r.now.UTC().Truncate(time.Second), r.of.Read(ctx, d)
	return r
}

// do runs a turn, and records its result. The findings come before the record, which ends the round.
func (r *run) do(ctx context.Context, turn func(context.Context) error) Result {
	lock, err := r.of.Lock(ctx, string(r.depth))
	if err != nil {
		return Result{Failure: err}
	}
	defer lock.Close()
	r.record = r.of.Read(ctx, r.depth)
	if r.depth == auditstate.Present && r.record.Copy == "" { // there is no record yet
		r.record.UsedSince = r.now
	}
	err = r.mustBeMounted(ctx)
	isAway := err != nil
	if !isAway {
		r.findings = finding.Open(ctx, "", r.Place)
		if err = turn(ctx); heal.IsLost(err) { // a prune has removed a list that was being read
			err = turn(ctx)
		}
	}
	r.reportHealing(ctx)
	if r.Failure = cmp.Or(ctx.Err(), err); ctx.Err() != nil || errors.Is(err, fault.Busy) ||
		errors.Is(err, ErrUnused) {
		return r.Result
	}
	r.Failure = cmp.Or(err, r.recordFindings(ctx), r.vanished, r.unlocked, r.uncompared,
		r.handOver())
	crashpoint.At(ctx, "turn taken")
	rec := &r.record
	if rec.Tried, rec.Failure = r.now, ""; r.Failure != nil {
		rec.Failure = fault.Line(r.Failure)
	}
	rec.WasAway = isAway || errors.Is(r.Failure, fault.Unreachable) || errors.Is(err, fault.Absent) ||
		errors.Is(err, errNoLog)
	r.notePutOff()
	if r.IsComplete {
		if !rec.Round.HasFault {
			r.removeKept(ctx)
			rec.Since, rec.IsPartial = rec.Round.Began, rec.Round.IsPartial
			r.endEmptied(ctx)
		}
		rec.Round = auditstate.Round{}
		damagereport.DropEmptied(ctx, r.Repository, r.of.ID())
	}
	r.Failure = cmp.Or(r.Failure, r.of.Write(ctx, r.depth, *rec))
	if r.Healed > 0 && r.Failure == nil && r.damage() == nil { // two damaged copies must not wake each other
		r.wakeDamaged(ctx)
	}
	return r.Result
}

func (r *run) mustBeMounted(ctx context.Context) error {
	if r.Err != nil || r.Dir == "" {
		return r.Err
	}
	return timeout.Do(ctx, timeout.Limit{Where: r.Place, After: time.Minute}, func() error {
		return durable.MustBeMounted(filepath.Join(r.Dir, "blobs"))
	})
}
