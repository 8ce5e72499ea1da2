package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/journald"
	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/cmd/zodbrepl/internal/verification"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/notify/hook"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore"
	"zodbrepl/transport"
)

// repozoCommand is repozo's entry in the list of commands. run passes its command line to runRepozo before cli sees
// it, because getopt has other rules than cli.
func repozoCommand() *app.Command {
	return &app.Command{Name: "repozo", Usage: repozoPurpose,
		Usual:     "backup recover verify repository file full quick gzip date output blobs",
		Arguments: []string{"-B|-R|-V"}, Text: repozoHelp, Example: repozoExample, OwnCodes: repozoExits,
		OwnShortHelp: repozoShortHelp,
		Unchanged:    "Data.fs and the newest backup are unchanged",
		Options:      func() app.Options { return &app.Common{} }}
}

// runRepozo runs repozo. It returns 0, or 1 with the message on stderr; repozo has no other exit code.
func runRepozo(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	atTerminal := ui.IsTerminal(stderr)
	stderr = journald.Wrap(stderr, func(w io.Writer) io.Writer { return &plain.Writer{W: w} })
	o, err := parseRepozo(args)
	if err == nil && o.help && !o.fullHelp {
		_, err = io.WriteString(stdout, repozoShortHelp)
	} else if err == nil && o.help {
		_, err = io.WriteString(stdout, repozoHelp+"\n\nExample:\n   "+repozoExample+"\n\n"+repozoExits+"\n")
	} else if err == nil {
		level := slog.LevelWarn
		if o.verbose {
			level = slog.LevelInfo
		}
		r := &repozo{repozoOptions: o, stdout: stdout, stderr: stderr,
			log: slog.New(ui.NewHandler(stderr, "text", level))}
		db := o.paths().DB
		if err = app.WorksOn(runtime.GOOS, repozoCommand(), os.Geteuid()); err == nil {
			r.dir, err = app.LocalRepository(db.Repository)
		}
		if err == nil {
			defer ui.WarnOfForeignFiles(r.log)()
			if err = r.run(ctx); o.recover && r.hasLog() {
				app.RecordDamage(ctx, &app.Common{Is: app.ReadsOne, DB: db}, r.log, err)
			}
		}
	}
	failure := journald.At(stderr, slog.LevelError)
	text := func(err error) string { return o.errorText(ctx, err) }
	if !o.help && o.backup && (err == nil || fault.ExitCode(err) == 75) && !atTerminal && notify.ByCron() {
		// A long run is no reason for a mail each minute. Programs that wrap repozo expect every other error.
		notify.New(ctx, notify.Config{Operation: "repozo", Cron: true, Stores: o.paths().ReportedStores(),
			Hooks: &hook.Runner{Data: o.file}}).End(ctx, err, failure, text)
	} else if err != nil {
		fmt.Fprint(failure, text(err))
	}
	return min(fault.ExitCode(err), 1)
}

// paths returns the options that a command of zodbrepl would have. repozo reads no configuration.
func (o repozoOptions) paths() *app.Common {
	c := &app.Common{Command: "repozo", Data: cmp.Or(o.file, o.output), Repository: o.repository}
	of := site.Selection{Options: site.Settings{Blobs: o.blobs, Repository: site.Parse(o.repository)}}
	if o.backup {
		c.Use, of.Use = site.Ships, site.Ships
	}
	bare, _ := app.BareSite()  // main has refused a wrong one
	c.DB, _ = bare.Resolve(of) // it has no targets
	return c
}

func (o repozoOptions) errorText(ctx context.Context, err error) string {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = errors.New("stopped by a signal")
	}
	a := o.paths().Advisor()
	if o.recover {
		a.Recovery = &app.RecoveryAdvice{Output: o.output, Blobs: o.blobs,
			Switches: map[string]bool{"stdout": o.output == ""}}
	}
	return "repozo: " + fault.Explain(a.Explain(app.CompleteError(err, "repozo"))) + "\n"
}

// repozo is one run of repozo.
type repozo struct {
	repozoOptions
	dir    backend.Dir
	stdout io.Writer
	stderr io.Writer
	log    *slog.Logger
}

func (r *repozo) run(ctx context.Context) error {
	for _, i := range r.ignored {
		r.tell("%s", i)
	}
	switch {
	case r.backup:
		return r.makeBackup(ctx)
	case r.recover:
		return r.makeData(ctx)
	}
	return r.verifyAll(ctx)
}

// tell prints a step on standard error if verbose: the standard output may be the Data.fs.
func (r *repozo) tell(format string, args ...any) {
	if r.verbose {
		plain.Fprintf(r.stderr, format+"\n", args...)
	}
}

func (r *repozo) makeBackup(ctx context.Context) error {
	paths := r.paths().DB
	db := site.Database{Settings: site.Settings{Data: r.file, Repository: paths.Repository}, Site: paths.Site}
	o := round.Options{DB: db, Connect: transport.Options{Log: r.log}, Console: round.LogOnly(r.log)}
	o.Backup = incremental.BackupOptions{Full: r.full, Deep: !r.quick, Codec: "none", KillOld: r.killOld,
		Blobs: incremental.BlobOptions{Directory: r.blobs, None: r.noBlobs}, Version: version}
	if r.gzip {
		o.Backup.Codec = "gzip"
	}

	return round.RunRepozo(ctx, o, func(res incremental.BackupResult) {
		if res.LeftOut != nil { // the real repozo exits with code 0, and scripts rely on that
			r.log.Warn("blobs are left out; give the blob directory with --blobs, or --no-blobs if another tool "+
				"backs them up", "err", res.LeftOut)
		}
		if r.verbose {
			printBackup(r.stderr, res)
		}
	})
}

func (r *repozo) makeData(ctx context.Context) error {
	o := restore.RecoverOptions{Source: r.dir, Until: repository.Stamp(r.date), Log: r.log,
		Blobs: restore.BlobOptions{Directory: r.blobs, None: r.blobs == "", Local: string(r.dir)}}
	switch {
	case r.output != "":
		o.Output = r.output
	case ui.IsTerminal(r.stdout):
		return repozoUsage("standard output is a terminal, and a Data.fs is binary: redirect it, or use --output")
	default:
		o.Stdout = r.stdout
	}
	res, err := restore.Recover(ctx, o)
	if err != nil {
		return err
	}
	recovery.WarnOfRoot(o, res)
	for _, s := range res.Increments {
		r.tell("read increment %s", s)
	}
	if r.verbose {
		printRecovery(r.stderr, res)
	}
	return nil
}

func (r *repozo) verifyAll(ctx context.Context) error {
	checks := incrementChecks{verbose: r.verbose}
	defer checks.Close()
	res, err := verify.Repository(ctx, r.dir,
		verify.Options{Quick: r.quick, Record: r.hasLog(), Each: checks.take, Log: r.log})
	if err != nil || r.verbose {
		return cmp.Or(err, checks.print(r.stderr, verification.Result{Result: res}))
	}
	return err
}

// hasLog reports whether zodbrepl backs up into the repository. One that only repozo uses gets no findings: like
// repozo, a command that only reads leaves it unchanged.
func (r *repozo) hasLog() bool {
	_, err := os.Lstat(r.dir.Path(history.Dir))
	return err == nil
}
