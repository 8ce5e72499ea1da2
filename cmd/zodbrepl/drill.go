package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/examination"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore"
)

func drillCommand() *app.Command {
	return &app.Command{
		Name:  "drill",
		Usage: "test a repository with a trial recovery",
		Text: `Recovers the newest recovery point with its blobs, and then a random earlier
one. It checks every blob, the structure of the Data.fs and its index, and
compares the Data.fs with the log and with the standbys that follow the
repository. It examines every object as check-fs --objects does; with
--python, ZODB also unpickles every object. Then drill removes the files.

DIR needs free space for Data.fs. Blobs that do not fit there are verified as
they are read, and none is written. Unless drill runs at a terminal, it also
leaves the reserve of a disk that has Data.fs or backups: min-free, and free
space for the next full backup and for a pack.

Without -r, a master drills its own repository, which is not encrypted. With
--key FILE, it drills the target that this recovery.key opens, or fails. A
writer.key cannot decrypt: drill warns, and reads the master's repository.

A reference to a missing object that the oldest backup has too is reported
once, and then only counted. A new one fails every drill until it is
repaired, or accepted with --accept-dangling.

The result and the duration of the recovery are recorded in a small file in
drills/ in the repository. zodbrepl status and check show them. A drill that
cannot run is a WARNING of check until another one has a result.

On a master, the service runs it weekly. It prints nothing on success. It
first removes the files that a killed run has left in DIR.`,
		Example:   "zodbrepl drill -r /var/backups/zodb --scratch /srv/scratch",
		Codes:     []int{4, 5, 6, 75},
		Usual:     "repository key scratch python verbose storage",
		Use:       site.Examines | site.Decrypts,
		Is:        app.ForEach | app.SpansSites | app.Notifies | app.Pings | app.Vouches | app.ReadsOne,
		Unchanged: "every backup is unchanged",
		Grace:     3, // it removes what it has recovered
		Settings:  "repository no-blobs jobs nice scratch python" + app.PlaceSettings,
		Options:   func() app.Options { return &drillOptions{} },
		Run:       app.Each(runDrill),
	}
}

type drillOptions struct {
	app.Common
	scratch, python, nice     string
	noBlobs, skipMissingBlobs bool
	acceptDangling            bool
}

func (o *drillOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.RepositoryFlag(),
		app.TextFlag(&o.scratch, "scratch", "/var/tmp",
			"recover to a new directory in `DIR`, which needs free space for the database without its blobs"),
		app.TextFlag(&o.python, "python", "",
			"also open the Data.fs with ZODB, using the site's `PYTHON`, and unpickle every object"),
		app.BoolFlag(&o.acceptDangling, "accept-dangling",
			"only count the references to missing objects that this drill finds, now and in later drills"),
		app.BoolFlag(&o.noBlobs, "no-blobs", "do not recover blobs: another tool backs them up"),
		app.BoolFlag(&o.skipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the repository, and count them"),
		o.JobsFlag(), app.NiceFlag(&o.nice), o.JSONFlag(), o.VerboseFlag(),
	)
}

func runDrill(ctx context.Context, o *drillOptions, out *ui.Console) error {
	if err := o.chooseCopy(ctx, out); err != nil {
		return err
	}
	defer o.ReadOnce(o.scratch)()
	place, err := o.Open(o.Repository, out.Logger())
	if err != nil {
		return err
	}
	defer place.Close()
	trial := examination.OfRepository(o.DB, finding.UnfinishedDrill, finding.Thorough, place)
	defer trial.Begin(ctx)()
	if err := app.LowerPriority(o.Command, o.nice, out.Logger()); err != nil {
		trial.Failed(ctx, out.Logger(), err)
		return err
	}
	tell, tellBlobs, done := out.SiteProgress("drill")
	drill := restore.DrillOptions{Place: place, Scratch: o.scratch, Python: o.python, AcceptDangling: o.acceptDangling}
	drill.CompleteCommand = o.Advisor().Complete
	drill.RecordDamage = func(err error) bool { // the end of the command repeats that, and warns of a failure
		return app.RecordDamage(ctx, &o.Common, slog.New(slog.DiscardHandler), err)
	}
	drill.Reserve = sync.OnceValue(func() int64 { return o.reserve(ctx, place, out) })
	drill.Jobs, drill.Log, drill.Progress = o.Jobs, out.Logger(), tell
	drill.Blobs = restore.BlobOptions{None: o.noBlobs, SkipMissing: o.skipMissingBlobs,
		Progress: tellBlobs}
	res, err := restore.Drill(ctx, drill)
	done()
	if err == nil || res.Problem != "" {
		trial.Finished(ctx, out.Logger())
	} else {
		trial.Failed(ctx, out.Logger(), err)
	}
	if !res.OK && res.Problem == "" {
		return err // it proves nothing
	}
	return cmp.Or(err, out.Quietly(res, func(w io.Writer) { printDrill(w, res, o.DB.Repository) }))
}

// reserve returns the bytes that a scheduled drill leaves free. One that a person runs at a terminal leaves none.
func (o *drillOptions) reserve(ctx context.Context, place backend.Source, out *ui.Console) int64 {
	if ui.IsTerminal(out.Stderr) {
		return 0
	}
	s := o.DB.Reserve()
	s.Newest = place
	left, _ := s.At(ctx, o.scratch) // the drill reports a directory that it cannot use
	return left.Total()
}

func printDrill(w io.Writer, d repository.Drill, read site.Address) {
	for _, m := range d.Moments {
		plain.Fprintf(w, "recovered transaction %s (%s) in %s: %s, %s, %s, %s (%s)\n", m.LastTID,
			ui.TIDTimeText(m.LastTID), units.Seconds(m.Seconds), units.Bytes(m.Position),
			fault.Count(m.Transactions, "transaction"), fault.Count(m.Objects, "object"),
			fault.Count(m.Blobs, "blob"), units.Bytes(m.BlobBytes))
		if m.UnwrittenBlobs > 0 {
			plain.Fprintf(w, "  verified without writing, for lack of free space: %s; a real recovery takes longer\n",
				fault.Count(m.UnwrittenBlobs, "blob"))
		}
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
	if read.Key == "" {
		plain.Fprintf(w, "read from %s, which is not encrypted\n", read.Name)
	} else {
		plain.Fprintf(w, "read from %s, decrypted with %s\n", read.Name, read.Key)
	}
	if d.OK {
		fmt.Fprintln(w, "all good")
	}
}
