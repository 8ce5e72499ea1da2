package main

import (
	"cmp"
	"context"
	"io"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/recovery"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

func recoverCommand() *app.Command {
	return &app.Command{
		Name:  "recover",
		Usage: "restore a Data.fs and its blobs to any transaction",
		Text: `Writes every transaction up to and including MOMENT, the recovery point. A
time means the end of that day, hour, minute or second; before:MOMENT is the
last state before it. If only a target has the recovery point, recover reads
that target, and warns.

Everything is verified while it is written. The output is renamed into place,
with its Data.fs.index, only after everything was verified; until then an
existing file is unchanged. If that file has committed transactions that are
in no verified backup, recover refuses and exits with code 5. If damage
leaves that open, the file is kept as DATA.FS.replaced. The unchanged result
of an earlier recovery gives up the transactions and blobs that a pack has
removed since, and is extended if it is the beginning of the result.
Repositories of repozo can be recovered too.

--in-place takes the site back, or restores a lost Data.fs. Stop ZEO first;
the service may keep running. It backs up the last commits, lists the items
that it undoes, replaces the configured Data.fs and its blobs, and records
and ships the rollback. Each standby follows by itself. If it is interrupted,
the same command finishes the work. With --dry-run, ZEO may be running.
Empty transactions at the end make the ZEO clients drop their caches. If the
repository is full or read-only, the next backup records the rollback. A host
that went back to a snapshot continues the history of its target.

At a terminal, without --at, recover shows the last transactions and asks for
the recovery point. It never asks that with --json, --dry-run or --stdout.
Without time-zone, a host that is not in UTC asks for the zone of a time, or
refuses it. A time in the future and a tid that no backup has are refused.

With --blobs, the blobs are in DIR before DATA.FS refers to them. Blobs that
DIR already has with the right size are verified last, when the server may
start. If a blob is missing from the repository, nothing is replaced (exit
code 4). Blobs that only the replaced DATA.FS referred to are moved to
DIR.replaced; --in-place removes those that are backed up. Without --output,
recover only restores the blobs that are missing from DIR; a server may be
using DIR meanwhile. A file in DIR that differs from its backup is renamed to
*.quarantine. If the backup is only its beginning, it stays (exit code 4).

If DATA.FS is the configured Data.fs, DIR is by default the configured blob
directory. The blob directory of another configured database is refused.
Without a DIR, a recovery point that refers to blobs needs --no-blobs.

If the configuration has several databases and the output is a directory,
all are recovered to the same MOMENT, each into NAME/Data.fs and NAME/blobs
there. --in-place also recovers all. If a reference between them leads to a
missing object, recover exits with code 4. After replacing one configured
Data.fs, it warns of those.

--if-missing is for every start of a server. It recovers a missing or empty
DATA.FS from the most recent of the repository and its targets. If one of
them does not exist or cannot be read, recover fails, so no server starts
empty. It also fails if DATA.FS is missing backed-up transactions,
or if its blob directory is lost. Like --in-place, it appends the empty
transactions for ZEO clients.`,
		Example:   "zodbrepl recover --in-place --at '2 hours ago'",
		Codes:     []int{3, 4, 5, 6, 75},
		Usual:     "repository output at in-place blobs",
		Use:       site.Examines | site.Decrypts,
		Is:        app.Portable | app.Hooked | app.Recovers | app.ReadsOne,
		Unchanged: "the repository is unchanged, and no transaction of an existing output was lost",
		Settings:  "repository no-blobs jobs invalidation-queue-size" + app.PlaceSettings,
		Unused: []app.Unused{{Options: "at stdout discard unverified",
			Why:  "cannot be used with --if-missing, which writes the newest state to a new file",
			When: func(v *app.Values) bool { return v.IsOn("if-missing") }},
			{Options: "output blobs stdout if-missing unverified",
				Why:  "cannot be used with --in-place, which writes the configured Data.fs and its blobs",
				When: func(v *app.Values) bool { return v.IsOn("in-place") }}},
		ListedWith: "deep:blobs",
		Options:    func() app.Options { return &recoverOptions{} },
		Run:        runRecoveries,
	}
}

type recoverOptions struct {
	app.Common
	app.BlobOptions
	output, at            string
	discard, deep, stdout bool
	ifMissing, unverified bool
	inPlace               bool
	isPresent             bool  // with ifMissing: the output existed before any hook
	unusable              error // with ifMissing: why no server may start on that output
}

func (o *recoverOptions) Flags() []cli.Flag {
	return o.WithPlace(
		o.RepositoryFlag(),
		app.TextFlag(&o.output, "output o", "", "write, replace or extend `DATA.FS`"),
		app.AtFlag(&o.at, "recover takes the latest, or asks at a terminal"),
		app.BoolFlag(&o.inPlace, "in-place",
			"take the configured Data.fs and its blobs back; ZEO must be stopped"),
		app.BoolFlag(&o.ifMissing, "if-missing", "recover only a missing or empty DATA.FS, unless the repository and "+
			"its targets are new; DATA.FS is by default the configured one"),
		app.BoolFlag(&o.discard, "discard",
			"also replace a DATA.FS with committed transactions that are not backed up: they are lost"),
		app.BoolFlag(&o.unverified, "unverified", "if the backup fails verification, write a new DATA.FS from its "+
			"whole files anyway, as repozo does, and exit with code 4"),
		app.TextFlag(&o.Blobs, "blobs", "",
			"also recover the blobs, into `DIR`: the blob directory of DATA.FS, and of no other Data.fs"),
		app.BoolFlag(&o.NoBlobs, "no-blobs", "recover only Data.fs, also if it refers to blobs"),
		app.BoolFlag(&o.deep, "deep", "verify the blobs that DIR has already before DATA.FS is replaced, and not "+
			"afterwards"),
		app.BoolFlag(&o.SkipMissingBlobs, "skip-missing-blobs",
			"skip blobs that are missing from the repository, and list them"),
		app.BoolFlag(&o.BlobLink, "blob-link", "hard-link blobs into DIR instead of copying them, if it is on the "+
			"file system of the repository. Damage to a blob then also damages its backup"),
		o.DryRunFlag(),
		app.BoolFlag(&o.stdout, "stdout", "write the Data.fs to standard output"),
		app.QueueSizeFlag(&o.QueueSize), o.JobsFlag(), o.JSONFlag(), o.VerboseFlag(),
	)
}

func (o *recoverOptions) Advisor() app.Advisor {
	c, data := o.Common, o.Data
	if o.Storage == "" {
		data = o.output
	} else if o.output != "" && !site.IsSamePath(o.output, c.DB.Configured.Data) || o.stdout {
		c.DB.Blobs = "" // they are those of the output: no other command may take them for the database's
	}
	a := c.AdvisorFor(data)
	a.MayBeNew = o.ifMissing
	a.Recovery = &app.RecoveryAdvice{Output: o.output, Blobs: o.Blobs, At: cmp.Or(o.ExactAt, o.at)}
	if o.inPlace {
		a.Recovery.Output, a.Recovery.Blobs = "", ""
	}
	a.Recovery.Switches = map[string]bool{"in-place": o.inPlace,
		"discard": o.discard, "no-blobs": o.NoBlobs, "deep": o.deep, "skip-missing-blobs": o.SkipMissingBlobs,
		"blob-link": o.BlobLink, "dry-run": o.DryRun, "stdout": o.stdout, "unverified": o.unverified}
	return a
}

func runRecover(ctx context.Context, o *recoverOptions, out *ui.Console) (any, error) {
	defer o.ReadOnce("")()
	toStdout, dry := o.stdout, o.DryRun
	switch output := o.output; {
	case output != "" && toStdout:
		return nil, fault.New(fault.Usage, "recover: --output and --stdout exclude each other")
	case output == "" && !toStdout && !dry && o.Blobs == "":
		return nil, fault.New(fault.Usage, "recover: --output or --stdout is required")
	case o.unverified && output == "":
		return nil, fault.New(fault.Usage, "recover: --unverified needs --output")
	case o.deep && o.Blobs == "":
		return nil, fault.New(fault.Usage, "recover: --deep needs --blobs")
	case toStdout && !dry && o.JSON:
		return nil, fault.New(fault.Usage, "recover: --json and --stdout both write to standard output").
			Remedy("omit --json: the result is printed on standard error")
	case toStdout && !dry && ui.IsTerminal(out.Stdout):
		return nil, fault.New(fault.Usage, "recover: standard output is a terminal").
			Remedy("to write a file, use --output\notherwise redirect standard output")
	}

	at, err := o.ReadMoment(ctx, o.at, out)
	if err != nil {
		return nil, err
	}

	job := &recoverJob{o, out}
	r, err := recovery.New(ctx, job.options())
	if err != nil {
		return nil, err
	}
	if out.Storage == "" && o.isAsking(out) {
		if at, err = o.askMoment(ctx, out); err != nil {
			return nil, err
		}
		o.ExactAt = at.String() // a next step repeats the answer
	}

	res, err := r.Run(ctx, at)
	if err != nil {
		return nil, err
	}
	if toStdout && !dry {
		printRecovery(&plain.Writer{W: out.Stderr}, res)
		return nil, nil
	}
	return res, out.Report(res, func(w io.Writer) { printRecovery(w, res) })
}

// runRecoveriesIfMissing recovers each database whose Data.fs is missing. For the others no hook runs either: the one
// before a recovery usually stops the server.
func runRecoveriesIfMissing(ctx context.Context, r *app.Request) error {
	if all := r.Options.Shared(); r.IsForSeveral() && (all.Given["output"] || all.Given["blobs"]) {
		return fault.New(fault.Usage, "recover --if-missing: --output and --blobs are for one database").
			Remedy("omit them, or select a database with --storage")
	}
	for _, j := range r.Jobs {
		job := &recoverJob{j.Options.(*recoverOptions), r.Console()}
		job.isPresent, job.unusable = recovery.Examine(ctx, job.options())
		if job.isPresent || job.unusable != nil {
			job.Before = ""
			job.After = ""
		}
	}
	return app.EachWithResult(runRecoverIfMissing)(ctx, r)
}

func runRecoverIfMissing(ctx context.Context, o *recoverOptions, out *ui.Console) (_ any, err error) {
	if o.output == "" {
		return nil, fault.New(fault.Usage, "recover --if-missing: --output or the setting data is required")
	}
	if o.unusable != nil {
		return nil, o.unusable
	}

	defer o.ReadOnce("")()
	options := (&recoverJob{o, out}).options()
	res := recovery.Skipped(options)
	if !o.isPresent {
		if res, err = recovery.IfMissing(ctx, options); err != nil {
			return nil, err
		}
	}
	return res, out.Report(res, func(w io.Writer) { printRecovery(w, res) })
}
