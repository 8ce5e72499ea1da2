package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
	"zodbrepl/restore"
)

func drillCommand() *command {
	return &command{
		name:  "drill",
		usage: "test a repository with a trial recovery",
		text: `Recovers the newest recovery point with its blobs, and then a random earlier
one. It checks every blob, the structure of the Data.fs and its index, and
compares the Data.fs with the log and with the standbys that follow the
repository. It examines every object as check-fs --objects does; with
--python, ZODB also unpickles every object. Then drill removes the files. If
DIR has too little free space, nothing is recovered.

A reference to a missing object that the oldest backup has too is reported
once, and then only counted. A new one fails every drill until it is
repaired, or accepted with --accept-dangling.

The result and the duration of the recovery are recorded in a small file in
drills/ in the repository. zodbrepl status and check show them. A drill that
cannot run is a WARNING of check until another one has a result.

Run it by cron, for instance once a week. It prints nothing on success. It
first removes the files that a killed run has left in DIR.`,
		example:   "zodbrepl drill -r /var/backups/zodb --scratch /srv/scratch",
		codes:     []int{4, 5, 6, 75},
		usual:     "repository scratch python verbose storage",
		use:       site.Examines | site.Decrypts,
		is:        forEach | notifies | pings | vouches | readsOne,
		unchanged: "every backup is unchanged",
		grace:     3, // it removes what it has recovered
		settings:  "repository no-blobs jobs nice scratch python" + placeSettings,
		options:   func() options { return &drillOptions{} },
		run:       each(runDrill),
	}
}

type drillOptions struct {
	common
	scratch, python, nice     string
	noBlobs, skipMissingBlobs bool
	acceptDangling            bool
}

func (o *drillOptions) flags() []cli.Flag {
	return o.withPlace(
		o.repositoryFlag(),
		textFlag(&o.scratch, "scratch", "/var/tmp",
			"recover to a new directory in `DIR`, which needs free space for the database and its blobs"),
		textFlag(&o.python, "python", "",
			"also open the Data.fs with ZODB, using the site's `PYTHON`, and unpickle every object"),
		boolFlag(&o.acceptDangling, "accept-dangling",
			"only count the references to missing objects that this drill finds, now and in later drills"),
		boolFlag(&o.noBlobs, "no-blobs", "do not recover blobs: another tool backs them up"),
		boolFlag(&o.skipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the repository, and count them"),
		o.jobsFlag(), niceFlag(&o.nice), o.jsonFlag(), o.verboseFlag(),
	)
}

func runDrill(ctx context.Context, o *drillOptions, out *console) error {
	place, err := o.open(o.repository, out.logger())
	if err != nil {
		return err
	}
	defer place.Close()
	trial := o.ofRepository(finding.UnfinishedDrill, finding.Thorough, place)
	defer trial.begin(ctx, &o.common)()
	if err := lowerPriority(o.command, o.nice, out.logger()); err != nil {
		trial.failed(ctx, out.logger(), err)
		return err
	}
	tell, tellBlobs, done := out.siteProgress("drill")
	drill := restore.DrillOptions{Place: place, Scratch: o.scratch, Python: o.python, AcceptDangling: o.acceptDangling}
	drill.CompleteCommand = o.advisor().complete
	drill.Jobs, drill.Log, drill.Progress = o.jobs, out.logger(), tell
	drill.Blobs = restore.BlobOptions{None: o.noBlobs, SkipMissing: o.skipMissingBlobs,
		Progress: tellBlobs}
	res, err := restore.Drill(ctx, drill)
	done()
	if err == nil || res.Problem != "" {
		trial.finished(ctx, out.logger())
	} else {
		trial.failed(ctx, out.logger(), err)
	}
	if !res.OK && res.Problem == "" {
		return err // it proves nothing
	}
	return cmp.Or(err, out.quietly(res, func(w io.Writer) { printDrill(w, res) }))
}

func printDrill(w io.Writer, d repository.Drill) {
	for _, m := range d.Moments {
		plain.Fprintf(w, "recovered transaction %s (%s) in %s: %s, %s, %s, %s (%s)\n", m.LastTID,
			tidTimeText(m.LastTID), units.Seconds(m.Seconds), units.Bytes(m.Position),
			fault.Count(m.Transactions, "transaction"), fault.Count(m.Objects, "object"),
			fault.Count(m.Blobs, "blob"), units.Bytes(m.BlobBytes))
		if m.LackingBlobs > 0 {
			plain.Fprintf(w, "  missing from the repository: %s\n", fault.Count(m.LackingBlobs, "blob"))
		}
		plain.Fprintf(w, "  %s examined, %d not examined, %d unreadable, %d missing\n",
			fault.Count(m.Examined, "object"), m.Unexamined, m.Unreadable, m.Missing)
		if m.OpenedBy != "" {
			plain.Fprintf(w, "  opened by %s\n", m.OpenedBy)
		}
		if m.MissingClasses > 0 {
			plain.Fprintf(w, "  classes that this Python cannot import: %d\n", m.MissingClasses)
		}
		if m.Standbys > 0 {
			plain.Fprintf(w, "  it has the transactions that %s applied\n", fault.Count(m.Standbys, "standby"))
		}
	}
	if d.OK {
		fmt.Fprintln(w, "all good")
	}
}
