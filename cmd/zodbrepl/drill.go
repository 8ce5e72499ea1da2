package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/units"
	"zodbrepl/restore"
)

func drillCommand() *command {
	return &command{
		name:  "drill",
		usage: "prove that a repository can be recovered",
		text: `Recovers the newest moment with its blobs, and then a random earlier one.
It checks every blob, the structure of the Data.fs and its index, and
compares the Data.fs with the log and with the standbys that follow the
repository. With --python, ZODB opens it and reads every object, too. Then it
removes the files. If DIR has no room, nothing is recovered.

The repository gets the evidence: a small file in drills/ with the result and
the time that the recovery took. zodbrepl status and check show it.

Run it by cron, for instance once a week. It prints nothing on success. It
first removes the files that a killed run has left in DIR.`,
		example: "zodbrepl drill -r /var/backups/zodb --scratch /srv/scratch",
		codes:   []int{4, 5, 6, 75},
		options: func() options { return &drillOptions{} },
		run:     each(runDrill),
	}
}

type drillOptions struct {
	common
	scratch, python, nice     string
	noBlobs, skipMissingBlobs bool
}

func (o *drillOptions) flags() []cli.Flag {
	return o.withPlace(
		o.repositoryFlag(),
		textFlag(&o.scratch, "scratch", "/var/tmp",
			"recover to a new directory in `DIR`, which needs room for the database and its blobs"),
		textFlag(&o.python, "python", "",
			"also open the Data.fs with ZODB, by the `PYTHON` of the site, and read every object"),
		boolFlag(&o.noBlobs, "no-blobs", "recover no blobs: other means keep them"),
		boolFlag(&o.skipMissingBlobs, "skip-missing-blobs",
			"recover without the blobs that the repository lacks, and count them"),
		o.jobsFlag(), niceFlag(&o.nice), o.jsonFlag(), o.verboseFlag(),
	)
}

func runDrill(ctx context.Context, o *drillOptions, out *console) error {
	place, err := o.open(o.repository, out.logger())
	if err != nil {
		return err
	}
	defer place.Close()
	if err := lowerPriority(o.command, o.nice, out.logger()); err != nil {
		return err
	}
	tell, tellBlobs, done := out.siteProgress("drill")
	drill := restore.DrillOptions{Place: place, Scratch: o.scratch, Python: o.python}
	drill.Complete = o.advisor().complete
	drill.Jobs, drill.Log, drill.Progress = o.jobs, out.logger(), tell
	drill.Blobs = restore.BlobOptions{None: o.noBlobs, SkipMissing: o.skipMissingBlobs,
		Progress: tellBlobs}
	res, err := restore.Drill(ctx, drill)
	done()
	if !res.OK && res.Problem == "" {
		return err // it proves nothing
	}
	return cmp.Or(err, out.quietly(res, func(w io.Writer) { printDrill(w, res) }))
}

func printDrill(w io.Writer, d repository.Drill) {
	for _, m := range d.Moments {
		fmt.Fprintf(w, "recovered transaction %s (%s) in %s: %s, %d transactions, %d objects, %s (%s)\n", m.LastTID,
			tidTimeText(m.LastTID), secondsText(m.Seconds), units.Bytes(m.Position), m.Transactions, m.Objects,
			fault.Count(m.Blobs, "blob"), units.Bytes(m.BlobBytes))
		if m.LackingBlobs > 0 {
			fmt.Fprintf(w, "  the repository lacks %s\n", fault.Count(m.LackingBlobs, "blob"))
		}
		if m.OpenedBy != "" {
			fmt.Fprintf(w, "  opened by %s\n", m.OpenedBy)
		}
		if m.Standbys > 0 {
			fmt.Fprintf(w, "  it has what %s applied\n", fault.Count(m.Standbys, "standby"))
		}
	}
	if d.OK {
		fmt.Fprintln(w, "all good")
	}
}

func secondsText(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Round(time.Second / 10).String()
}
