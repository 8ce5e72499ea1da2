package incremental

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/continuity"
	"zodbrepl/incremental/copies/damagereport"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/internal/blobcopy"
	"zodbrepl/incremental/internal/locked"
	"zodbrepl/incremental/repository"
)

// Backup writes what was committed to Data.fs since the last increment into the repository. Without a change it
// writes nothing. It takes no lock on Data.fs: a ZEO server may be writing to it.
//
// Errors are of the kind Busy when another run holds the repository, Refused when another host was promoted or writes
// there, Corrupt for damage in Data.fs or the repository, Diverged for a repository of another database, and for a
// Data.fs that was replaced or went back.
func Backup(ctx context.Context, o BackupOptions) (BackupResult, error) {
	for {
		switch res, err := backupLocked(ctx, o); {
		case errors.Is(err, errNoLog):
			if err := o.RestoreLog(ctx); err != nil {
				return BackupResult{}, err
			}
			o.RestoreLog, o.Heal = nil, nil
		case errors.Is(err, errMayHeal):
			o.Heal(ctx)
			o.Heal = nil
		default:
			return res, err
		}
	}
}

// errMayHeal ends a run that must ask Heal before it gives up the newest chain.
var errMayHeal = errors.New("the newest chain has lost a file")

// errNoLog ends a run that must ask RestoreLog before it begins a history.
var errNoLog = errors.New("the repository has no log")

// run is what all steps of one backup have in common. What a step finds, it returns.
type run struct {
	BackupOptions
	now   time.Time
	live  string // the absolute path of Data.fs as it was given
	path  string // see ResolveData
	dir   *locked.Dir
	blobs *blobcopy.Copier

	opened []backend.Place  // see openCopies
	copies []backend.Source // see targets

	intactOld *os.File // Data.fs.old, if it has the hashes of the newest chain; the next pack may remove its name

	isComparisonOwed bool // the finding of recordWaiting stays
}

// targets returns the copies that stand in for the repository: the Targets, after the copy that findApplied has
// chosen.
func (r *run) targets() []backend.Source {
	if r.copies == nil {
		r.copies = r.openCopies(r.Targets)
	}
	return r.copies
}

// openCopies keeps them open until the run ends. None is connected to before it is read.
func (r *run) openCopies(open func() []backend.Place) (all []backend.Source) {
	if open != nil {
		for _, place := range open() {
			r.opened, all = append(r.opened, place), append(all, place)
		}
	}
	return all
}

func (r *run) close() {
	for _, target := range r.opened {
		target.Close()
	}
	r.intactOld.Close() // it may be nil
	r.dir.Close()
}

// backupLocked is one attempt of Backup, under the lock of the repository. Unless somebody else has changed that, it
// reads the hint, the head of the log and what is new in Data.fs, however long the history is.
func backupLocked(ctx context.Context, o BackupOptions) (BackupResult, error) {
	started := time.Now()
	r, err := newRun(ctx, o)
	if err != nil {
		return BackupResult{}, err
	}
	defer r.close()

	seen, err := r.observe(ctx)
	defer func() { seen.file.Close() }() // conclude uses it also after an error
	var done outcome
	if err == nil {
		done, err = r.save(ctx, seen, seen.isHeadless)
	}
	if done.mayBeDamaged(err, seen.tip) {
		done, err = r.save(ctx, seen, true)
	}
	defer done.report.Close()

	done.header = cmp.Or(done.header, seen.header)
	res, err := r.conclude(ctx, seen, done, err)
	if err == nil && seen.mayInherit {
		inheritDamage(ctx, r.Repository, finding.Master{Epoch: res.Epoch, Data: r.Data}, r.Log)
	}
	if err == nil && res.Damage == nil {
		hints.Backups.Succeeded(ctx, r.Repository, r.now, time.Since(started), res.Action != "none")
	}
	return res, err
}

// inheritDamage makes the damage that former masters have reported to the repository a finding about Data.fs. After a
// failure it stays in the repository, and check reports it from there.
func inheritDamage(ctx context.Context, repo backend.Dir, by finding.Master, log *slog.Logger) {
	if err := damagereport.Inherit(ctx, repo, by); err != nil {
		log.Info("the record of a former master's damage stays in the repository", "repository", repo, "err", err)
	}
}

// observation is what a run finds before it looks at the backed-up bytes.
type observation struct {
	source // Data.fs
	server filestorage.Server
	tip    *tip
	tidied
	mayInherit bool // see inheritDamage
}

// observe opens Data.fs, finds the end of the log if this host may continue it, and completes what earlier runs have
// left. After an error the result has what was found so far.
func (r *run) observe(ctx context.Context) (seen observation, err error) {
	seen.tip = &tip{node: r.Node}
	if seen.source, err = r.open(ctx, r.Data); err != nil {
		if err = r.openOther(ctx, &seen, err); err != nil {
			return seen, err
		}
	}
	if err := r.settle(ctx, seen.tip, seen.source); err != nil {
		return seen, err
	}
	seen.mayInherit = slices.ContainsFunc(r.dir.Findings.All(), damagereport.IsForwarded)
	// Findings about earlier masters are left out.
	r.dir.Findings.For(ctx, finding.Master{Epoch: seen.tip.head.Epoch, Data: r.Node.Path})
	if err := r.findServer(ctx, &seen, seen.tip.last); err != nil {
		return seen, err
	}
	seen.tidied, err = r.tidy(ctx, seen.tip, seen.source)
	return seen, err
}

// outcome is how far save has come.
type outcome struct {
	plan
	BackupResult
	tail   error // the damage of the last transaction of Data.fs
	header error // the first damaged header of Data.fs that is backed up as it is
}

// save decides between a delta and a full backup, and stores and publishes what is new in Data.fs. With isSuspect the
// end of Data.fs is not evidence enough that it has the backed-up bytes.
func (r *run) save(ctx context.Context, seen observation, isSuspect bool) (done outcome, err error) {
	at := seen.tip
	if done.comparison, err = r.compare(ctx, seen, isSuspect); err != nil {
		return done, err
	}
	done.plan = r.decide(seen, done.comparison)
	if done.isDue {
		if err := r.beginDue(ctx, *at.last.Entry, seen.codec); err != nil {
			return done, err
		}
	}
	if done.plan, err = r.mustKeepHistory(ctx, seen, done.plan); err != nil {
		return done, err
	}
	if done.header, err = r.accept(ctx, seen, done.plan); err != nil {
		return done, err
	}

	var news changes
	if news, done.tail, err = r.findChanges(ctx, done.plan); err != nil {
		return done, err
	}
	done.Action, done.Start, done.InFlight = "none", news.Start, news.InFlight
	if !news.isEmpty() || done.prev == nil || at.moved || r.Claim { // only an entry makes this host the writer
		header, err := r.writeAll(ctx, at, done.plan, news)
		if done.header = cmp.Or(header, done.header); err != nil {
			return done, err
		}
		done.describe(*at.last)
	}
	done.Lineage, done.Epoch, done.Boundary = at.node.Lineage, at.head.Epoch, at.last.Boundary()

	if done.tail == nil && done.report == nil {
		done.Due = r.findDue(ctx, *at.last.Entry)
	}
	r.blobs.Examine(ctx, blobcopy.Backup{Last: *at.last, Epoch: at.head.Epoch, Held: at.held, Source: seen.id})
	done.LeftOut = r.blobs.FindLeftOut(ctx, *at.last)
	r.dir.Remember(ctx)
	if r.KillOld && done.prev == nil {
		err = r.killOld(ctx, *at.last, done)
	}
	return done, err
}

// describe reports the increment that was published last.
func (o *outcome) describe(inc repository.Increment) {
	d := inc.Entry.Data
	o.Action, o.Reason, o.File, o.OldFile, o.Unasked = string(inc.Kind), d.Why(), d.File, o.oldFile, o.unasked
	o.Start, o.Transactions, o.StoredSize = d.Start, d.Transactions, d.StoredSize
	o.AfterPack = o.unasked && o.isPacked && o.likeness == continuity.Intact
	o.Blobs, o.BlobBytes = inc.BlobCount()
	if d.Patch != nil {
		o.PatchSize = d.Patch.StoredSize
	}
}
