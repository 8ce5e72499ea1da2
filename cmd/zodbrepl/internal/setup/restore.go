package setup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/copies/siterecord"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
)

// restorer is --restore: it recovers the databases, and makes this host their master. Without that option, its methods
// do nothing.
type restorer struct{ *surveyor }

// hasTakenOver reports whether the target knows this host as its master. The name alone does not show that: a host for
// a rehearsal may have the master's.
func (r restorer) hasTakenOver(ctx context.Context, db *initDatabase) bool {
	_, found := r.followedOf(ctx, db)
	host, _ := nodename.Get(ctx) // without a name, this host has written nothing
	if name := app.First(db.settings, "node-name"); name != "" {
		host = name
	}
	data, _ := incremental.ResolveData(db.Data)
	return db.isMaster && found.Site.Host == history.Printable(host) && found.Site.Data == history.Printable(data) &&
		!isUnused(db.Repository, db.owner)
}

// isStopped reports whether no server is known to run on a database. In an emergency, one is started before the blobs
// are recovered, and so before init.
func isStopped(db *initDatabase) bool {
	_, isHeld, _ := filestorage.LockHolder(db.Data)
	return !isHeld
}

// Quiet is how long a target must have been unwritten before its master is deposed. It catches a master that is busy,
// and no more: one that is idle, or backs up by cron, looks like one that is off. Tests change it.
var Quiet = 10 * time.Second

// confirmOldMasterOff refuses unless a person says that the old master is off, and no backup arrives from it.
func (r restorer) confirmOldMasterOff(ctx context.Context) error {
	var newest siterecord.Report
	var isDeposing bool
	for db, target := range r.targetsToTakeOver(ctx) {
		found := r.survey(ctx, db, target)
		if !found.HasBackups {
			continue
		}
		r.say("master", "%s last wrote to %s %s", masterName(found.Site), target.Name, lastWritten(ctx, found.Site))
		if !isDeposing || found.Site.LastWritten.After(newest.LastWritten) {
			newest = found.Site
		}
		isDeposing = true
	}
	if !isDeposing {
		return nil
	}
	if err := r.askIfOff(ctx, newest); err != nil {
		return err
	}

	// The master's clock may be ahead.
	if err := clock.Sleep(ctx, min(Quiet, Quiet-clock.Now(ctx).Sub(newest.LastWritten))); err != nil {
		return err
	}
	for db, target := range r.targetsToTakeOver(ctx) {
		if err := r.refuseNewBackups(ctx, db, target); err != nil {
			return err
		}
	}
	return nil
}

// targetsToTakeOver yields the targets of the databases whose master is still another host.
func (r restorer) targetsToTakeOver(ctx context.Context) iter.Seq2[*initDatabase, site.Address] {
	return func(yield func(*initDatabase, site.Address) bool) {
		for _, db := range r.Databases {
			if !r.restore || r.hasTakenOver(ctx, db) {
				continue
			}
			for _, target := range db.copies() {
				if !yield(db, target) {
					return
				}
			}
		}
	}
}

// masterName returns the old master for a message. Backups of repozo do not name their host.
func masterName(master siterecord.Report) string {
	if master.Host == "" {
		return "the old master"
	}
	return "the master " + plain.Line(master.Host)
}

func lastWritten(ctx context.Context, master siterecord.Report) string {
	if master.LastWritten.IsZero() {
		return "at an unknown time"
	}
	age := max(0, clock.Now(ctx).Sub(master.LastWritten))
	return fmt.Sprintf("at %s, %s ago", fault.Time(master.LastWritten), units.Duration(age))
}

// refuseNewBackups reads a target again, and refuses if its master has written to it since the survey.
func (r restorer) refuseNewBackups(ctx context.Context, db *initDatabase, target site.Address) error {
	before := r.survey(ctx, db, target)
	now, err := worker.Survey(ctx, db.account(), worker.SurveyTask{Target: r.reach(db, target)})
	if err != nil {
		return err
	}
	if now.Head == before.Head && now.Site.LastCommit <= before.Site.LastCommit &&
		!now.Site.LastWritten.After(before.Site.LastWritten) {
		return nil
	}
	return fault.New(fault.Refused, "init: %s is still backing up to %s", masterName(now.Site), target.Name).
		Remedy("to replace that master, switch it off, and run init again\n" + toRehearse)
}

const toRehearse = "to rehearse a recovery, use drill, or recover into another directory"

func (r restorer) askIfOff(ctx context.Context, master siterecord.Report) error {
	if r.isOldMasterOff {
		return nil
	}
	refusal := fault.New(fault.Refused, "init: --restore would depose %s, which last wrote to a target %s",
		masterName(master), lastWritten(ctx, master)).
		Remedy("make sure that it is off and stays so, then add --old-master-off\n" + toRehearse)
	if r.dialog == nil {
		return refusal
	}
	answer, err := r.dialog.line(ctx, "Is the old master switched off for good? [yes/no]")
	if err != nil {
		return err
	}
	if !strings.EqualFold(answer, "yes") {
		return refusal
	}
	return nil
}

// recoverDatabases recovers each Data.fs, unless it has all that the target has. recover replaces no file with commits
// that are in no backup.
func (r restorer) recoverDatabases(ctx context.Context) error {
	for _, db := range r.Databases {
		if !r.restore || r.hasTakenOver(ctx, db) {
			continue
		}
		if db.isMaster && db.preflight(ctx, r.hostConfig()) == nil && db.takeOver {
			continue
		}

		source, err := r.newestCopy(ctx, db)
		if err != nil {
			return err
		}
		from := site.Parse(source.Address)
		words := []string{"recover", "--at", "latest", "--output", db.Data, "--repository", from.String()}
		if source.Key != nil {
			words = append(words, "--key", worker.KeyPath)
		}
		begin := worker.CachesTask{Step: worker.BeginCaches, Data: db.Data}
		if err := worker.Caches(ctx, db.account(), begin); err != nil {
			return err
		}
		crashpoint.At(ctx, "init: before the recovery")
		r.say("recover", "%s from %s", db.Data, from.Name)
		out, err := r.runFor(ctx, db, source.Key, words...)
		if err != nil {
			return err
		}
		for line := range strings.Lines(out) {
			r.did("recover", "%s", strings.TrimSpace(line))
		}
		db.isMaster = true
		r.wrote(db.Data)
		crashpoint.At(ctx, "init: recovered")
	}
	if err := r.makeBlobDirectories(ctx); err != nil {
		return err
	}
	return r.refuseActiveMaster(ctx) // the preflight would take its new commits for a divergence
}

// newestCopy returns the copy to recover from. That is the repository if only the disk with Data.fs was lost.
func (r restorer) newestCopy(ctx context.Context, db *initDatabase) (worker.Target, error) {
	r.keys.opening = r.keys.decrypting()
	var copies []worker.Target
	if !isUnused(db.Repository, db.owner) {
		copies = append(copies, worker.Target{Address: db.Repository})
	}
	for _, target := range db.copies() {
		copies = append(copies, r.reach(db, target))
	}
	if len(copies) == 1 {
		return copies[0], nil
	}

	i, err := worker.Newest(ctx, db.account(), copies)
	if err != nil {
		return worker.Target{}, err
	}
	if i < 0 || i >= len(copies) {
		return worker.Target{}, fault.New(nil, "init: the user %s has chosen no copy", db.account().Name())
	}
	return copies[i], nil
}

// makeBlobDirectories creates the blob directory of a recovered site that has no blob, as its server would.
func (r restorer) makeBlobDirectories(ctx context.Context) error {
	for _, db := range r.Databases {
		if !r.restore || db.Blobs == "" {
			continue
		}
		setRights := func(d *os.File) error { return durable.SetRights(d, db.owner.File, 0o700) }
		if err := db.owner.RetryIfDenied(func() error { return r.makeDirAll(ctx, db.Blobs, setRights) }); err != nil {
			return err
		}
	}
	return nil
}

// refuseActiveMaster refuses if the old master of any database has been active since the recovery began.
func (r restorer) refuseActiveMaster(ctx context.Context) error {
	for db, target := range r.targetsToTakeOver(ctx) {
		if err := r.refuseNewBackups(ctx, db, target); err != nil {
			return fault.New(nil, "").Because(err).
				Keeping("the targets are unchanged; %s is only a copy, so start no server on it", db.Data)
		}
	}
	return nil
}

// takeOver makes this host the master of the recovered databases.
func (r restorer) takeOver(ctx context.Context) error {
	if !r.restore {
		return nil
	}
	crashpoint.At(ctx, "init: before the adoption")
	if err := r.refuseActiveMaster(ctx); err != nil {
		return err
	}

	for _, db := range r.Databases {
		if err := r.expireClientCaches(ctx, db); err != nil {
			return err
		}
	}
	for _, db := range r.Databases {
		if !r.hasTakenOver(ctx, db) || !service.Runs(db.Data) {
			if err := r.adopt(ctx, db); err != nil {
				return err
			}
		}
		end := worker.CachesTask{Step: worker.EndCaches, Data: db.Data}
		if err := worker.Caches(ctx, db.account(), end); err != nil {
			return err
		}
	}
	return nil
}

func (r restorer) adopt(ctx context.Context, db *initDatabase) error {
	resume, err := service.Pause(ctx, db.Data, "init")
	if err != nil {
		return err
	}
	defer resume()

	r.say("adopt", "making the first backup of %s on this host", db.Name)
	if _, err := r.runFor(ctx, db, nil, "backup", "--adopt"); err != nil {
		return err
	}
	r.did("adopt", "this host is the master of %s", db.Name)
	crashpoint.At(ctx, "init: adopted")

	// retire removes no backup, and a standby that still runs is back in service with its next report.
	for _, target := range db.copies() {
		for _, id := range r.survey(ctx, db, target).Standbys {
			if _, err := r.runFor(ctx, db, nil, "retire", id); err != nil {
				r.warn("the former standby %s is not retired; status shows the next step", id)
			} else {
				r.did("retire", "the former standby %s; it is back in service if it still runs", id)
			}
		}
	}
	return ctx.Err()
}

// runFor runs a command as the user of a database, and returns its result. The command prints its own error.
func (r restorer) runFor(ctx context.Context, db *initDatabase, key []byte, words ...string) (string, error) {
	words = append(words, "--config", r.hostConfig(), "--storage", db.Name)
	out, err := db.account().OutputWithBars(ctx, key, r.out, words...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && ctx.Err() == nil {
		return "", fault.New(nil, "init: %s has exited with code %d", words[0], exit.ExitCode()).
			Remedy("correct the problem above, and run init again")
	}
	return string(out), err
}
