package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/copysearch"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore"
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
		Example: "zodbrepl recover -r /var/backups/zodb -o /srv/zeo/Data.fs \\\n" +
			"   --blobs /srv/zeo/blobs --at 2024-03-01T10:30",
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
	r, err := o.recovery(ctx, out)
	if err != nil {
		return nil, err
	}
	if out.Storage == "" && o.isAsking(out) {
		if at, err = o.askMoment(ctx, out); err != nil {
			return nil, err
		}
		o.ExactAt = at.String() // a next step repeats the answer
	}
	if toStdout {
		r.Stdout = out.Stdout
	}
	res, err := o.recoverAt(ctx, at, r, out, nil)
	if err != nil {
		return nil, err
	}
	o.warnOfMisfit(ctx, out.Logger())
	if !dry && !res.Newest && res.Skipped == "" && o.Storage != "" && site.IsSamePath(o.output, o.DB.Configured.Data) {
		out.Logger().Warn("Data.fs was rolled back: backup refuses it if it is missing backed-up transactions",
			"next", fault.Stepf("if this is the right state: %s", fault.Run("backup", "--replaced")))
	}
	if toStdout && !dry {
		printRecovery(&plain.Writer{W: out.Stderr}, res)
		return nil, nil
	}
	return res, out.Report(res, func(w io.Writer) { printRecovery(w, res) })
}

// recoverAt recovers from the copy that has the recovery point. accept may refuse that copy, and may be nil.
func (o *recoverOptions) recoverAt(ctx context.Context, at moment.Value, r restore.RecoverOptions, out *ui.Console,
	accept func(context.Context, backend.Source) error) (res restore.RecoverResult, err error) {
	defer o.ReadOnce("")()
	o.HasOneAttempt = o.stdout || o.unverified || o.SkipMissingBlobs && !o.BlobLink
	err = copysearch.WithValue(ctx, &o.Common, at, out, func(source backend.Place, at catalog.Moment) (err error) {
		if o.inPlace && !o.discard && branch.Is(source) {
			return fault.New(fault.Refused, "%s is not part of the history of %s", at, o.output).
				Keeping("nothing was changed").
				Remedy("to read that state, recover it to another file: give -o FILE instead of --in-place\n" +
					"to put it in place of this Data.fs, with all its later transactions, add --discard")
		}
		if accept != nil {
			if err := accept(ctx, source); err != nil {
				return err
			}
		}
		r.Source, r.At = source, at
		res, err = o.recoverWith(ctx, r, out)
		return err
	})
	return res, err
}

// recovery returns the options of the recovery, without its source and its moment.
func (o *recoverOptions) recovery(ctx context.Context, out *ui.Console) (restore.RecoverOptions, error) {
	blobs, err := o.BlobsIn(o.Blobs, o.watchedBlobs(ctx))
	if err == nil {
		err = o.refuseForeignBlobs(blobs.Directory)
	}
	return restore.RecoverOptions{Output: o.output, DryRun: o.DryRun, Jobs: o.Jobs, Discard: o.discard,
		IfMissing: o.ifMissing, Log: out.Logger(), Blobs: restore.BlobOptions{Directory: blobs.Directory,
			None: blobs.None, Link: blobs.Link, Deep: o.deep, SkipMissing: blobs.SkipMissing},
		Unverified: o.unverified, InPlace: o.inPlace, KeepsBlobs: o.keepsBlobs(blobs.Directory, out.Logger())}, err
}

// recoverWith recovers, and shows the progress.
func (o *recoverOptions) recoverWith(ctx context.Context, r restore.RecoverOptions, out *ui.Console) (
	restore.RecoverResult, error) {
	if _, isUnion := r.Source.(*catalog.Union); !o.LimitRate.Given && !isUnion {
		r.Blobs.Local = site.Parse(r.Source.String()).Local()
	}
	var done func()
	r.Progress, r.Blobs.Progress, done = out.SiteProgress("recover")
	r.Blobs.OnRecovered = func() { announceComparison(out, r.Output) }
	res, err := restore.Recover(ctx, r)
	res.Newest = res.Newest && !branch.Is(r.Source)
	if done(); err == nil {
		warnOfRoot(r, res)
	}
	return res, err
}

// isOfPython2 reports whether a Data.fs has that magic. Earlier releases continued such a chain after a conversion.
func isOfPython2(path string) bool {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return false
	}
	defer closer.Close()
	magic, _ := f.Magic()
	return magic == "FS21"
}

// warnOfRoot warns if what root has recovered belongs to root, as the directory around it does: a ZEO server that runs
// as another user cannot open it. If the repository belongs to root as well, there is no other user.
func warnOfRoot(o restore.RecoverOptions, r restore.RecoverResult) {
	isOfRoot := func(path string) bool {
		fi, err := os.Stat(path)
		return err == nil && fi.Sys().(*syscall.Stat_t).Uid == 0
	}
	if os.Geteuid() != 0 || r.DryRun || isOfRoot(o.Source.String()) {
		return
	}
	var next []string
	if isOfRoot(r.Output) {
		dir := fault.Quote(filepath.Dir(r.Output)) + " "
		if fi, err := os.Stat(filepath.Dir(r.Output)); err == nil && fi.Mode()&0o002 != 0 { // such as /tmp
			dir = ""
		}
		next = append(next, "chown USER: "+dir+fault.Quote(r.Output)+"*")
	}
	if isOfRoot(r.BlobDirectory) {
		next = append(next, "chown -R USER: "+fault.Quote(r.BlobDirectory))
	}
	if len(next) > 0 {
		o.Log.Warn("the recovered files belong to root: a ZEO server of another user cannot open them", "next",
			strings.Join(next, " && "))
	}
}

func printRecovery(w io.Writer, r restore.RecoverResult) {
	verb := "recovered"
	switch {
	case r.Skipped == restore.SkippedExists:
		plain.Fprintf(w, "nothing to recover: %s exists\n", r.Output)
		return
	case r.Skipped == restore.SkippedNew:
		plain.Fprintf(w, "nothing to recover: the repository %s is new and empty\n", r.Repository)
		return
	case r.DryRun:
		verb = "would recover"
	case r.Output == "" && r.BlobDirectory != "":
		verb = "restored the blobs of"
	}
	moment := r.At.String()
	switch {
	case r.At.TID == 0:
	case r.LastTID != 0 && !r.IsLastRead: // a time stands for a tid that no transaction may have
		moment = catalog.MomentAt(r.LastTID).String()
	default:
		moment = "all transactions up to " + fault.Time(r.At.Time)
	}
	plain.Fprintf(w, "%s %s from chain %s, %s\n", verb, moment, r.Chain, fault.Count(len(r.Increments), "increment"))
	if r.LastTID != 0 && (r.At.TID == 0 || r.IsLastRead) {
		plain.Fprintf(w, "last transaction: %s (%s)\n", r.LastTID, ui.TimeText(r.LastTime))
	}
	if r.Newest && r.At.TID != 0 {
		fmt.Fprintln(w, "this is the newest recovery point: nothing later is backed up")
	}
	transactions := fault.Count(r.Transactions, "transaction")
	switch {
	case r.DryRun:
		plain.Fprintf(w, "at most %s, %s\n", units.Bytes(r.Size), transactions)
	case r.Appended > 0:
		plain.Fprintf(w, "%d bytes, %s; %s were appended to an earlier recovery\n", r.Size, transactions,
			units.Bytes(r.Appended))
	default:
		plain.Fprintf(w, "%d bytes, %s\n", r.Size, transactions)
	}
	if !r.DryRun && isOfPython2(r.Output) {
		plain.Fprintf(w, "note: the file begins with FS21, which ZODB 6 refuses; if the database had been converted "+
			"to Python 3 by then: printf FS30 | dd of=%s conv=notrunc\n", fault.Quote(r.Output))
	}
	if r.BlobBytes > 0 {
		plain.Fprintf(w, "%s, %s\n", fault.Count(r.Blobs, "blob"), units.Bytes(r.BlobBytes))
	}
	if r.UnreadBlobs > 0 {
		plain.Fprintf(w, "%s already had %s that no backup can verify\n", r.BlobDirectory,
			fault.Count(r.UnreadBlobs, "blob"))
	}
	if r.LackingBlobs > 0 {
		plain.Fprintf(w, "missing from the repository: %s\n", fault.Count(r.LackingBlobs, "blob"))
	}
	printReplacedBlobs(w, r)
}

func printReplacedBlobs(w io.Writer, r restore.RecoverResult) {
	if r.ReplacedBlobs > 0 {
		plain.Fprintf(w, "moved to %s.replaced: %s that Data.fs no longer refers to\n", r.BlobDirectory,
			fault.Count(r.ReplacedBlobs, "blob"))
	}
}
