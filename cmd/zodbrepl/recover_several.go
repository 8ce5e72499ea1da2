package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/integrity"
)

// runRecoveries recovers one database, or all of the configuration into a directory.
func runRecoveries(ctx context.Context, r *app.Request) error {
	if r.Options.(*recoverOptions).ifMissing {
		return runRecoveriesIfMissing(ctx, r)
	}
	if r.Options.(*recoverOptions).inPlace {
		return runInPlace(ctx, r)
	}
	if !r.IsForSeveral() {
		return app.EachWithResult(runRecover)(ctx, r)
	}
	all := r.Options.(*recoverOptions)
	if all.Given["blobs"] || all.stdout {
		return fault.New(fault.Usage, "recover: --blobs and --stdout are for one database").
			Remedy("omit them, or select a database with --storage")
	}
	var recovered []integrity.Database
	err := app.EachWithResult(func(ctx context.Context, o *recoverOptions, out *ui.Console) (any, error) {
		if err := o.intoDirectory(); err != nil {
			return nil, err
		}
		recovered = append(recovered, integrity.Database{Name: o.Storage, Path: o.output})
		return runRecover(ctx, o, out)
	})(ctx, r)
	if err != nil || all.DryRun {
		return err
	}
	return reportFit(ctx, recovered, r.Console())
}

// reportFit checks the references between databases that were recovered together.
func reportFit(ctx context.Context, recovered []integrity.Database, out *ui.Console) error {
	checked, err := checkFit(ctx, recovered, out.Logger())
	if err == nil && !out.JSON {
		plain.Fprintf(out.ResultWriter(), "checked %s between the databases\n", fault.Count(checked, "reference"))
	}
	return app.Keeping(err, "every database is recovered")
}

// intoDirectory makes the output and the blob directory those of this database in the directory of --output.
func (o *recoverOptions) intoDirectory() error {
	dir := filepath.Join(o.output, o.Storage)
	if o.output = filepath.Join(dir, "Data.fs"); !o.NoBlobs {
		o.Blobs = filepath.Join(dir, "blobs")
	}
	if o.DryRun {
		return nil
	}
	return durable.MakeDirs(dir)
}

// warnOfMisfit checks the references between the configured databases, after the Data.fs of one was replaced. It only
// warns: the others may be recovered next.
func (o *recoverOptions) warnOfMisfit(ctx context.Context, log *slog.Logger) {
	if o.File == nil || o.DryRun || !site.IsSamePath(o.DB.Configured.Data, o.output) {
		return
	}
	file, _ := o.File.Read() // it was read a moment ago
	var databases []integrity.Database
	for _, s := range file.Storages {
		if _, err := os.Stat(app.First(s, "data")); err == nil {
			databases = append(databases, integrity.Database{Name: s.Name, Path: app.First(s, "data")})
		}
	}
	if len(databases) < 2 {
		return
	}
	if _, err := checkFit(ctx, databases, log); err != nil && ctx.Err() == nil {
		log.Warn("the configured databases may not fit together", "err", err, "next", fault.Next(err))
	}
}

// checkFit returns the number of references between some databases, and an error if one leads to a missing object.
func checkFit(ctx context.Context, databases []integrity.Database, log *slog.Logger) (int64, error) {
	fit, err := integrity.CrossReferences(ctx, databases)
	if err != nil {
		return 0, fault.New(nil, "the references between the databases cannot be checked").Because(err)
	}
	for _, name := range fit.Unknown {
		log.Warn("references to another database were not checked: none of these has its name", "reason",
			fmt.Sprintf("%.100q", name), "next", "name the databases in the configuration as in zope.conf")
	}
	if fit.Unexamined > 0 {
		log.Warn("the references of some objects were not checked: they are encrypted, past a limit or unreadable",
			"objects", fit.Unexamined)
	}
	if fit.Broken == 0 {
		return fit.Checked, nil
	}
	b := fit.First
	return fit.Checked, fault.New(fault.Corrupt, "the databases do not fit: %s between them without an object; the "+
		"first: oid %s of %s refers to oid %s of %s", fault.Count(fit.Broken, "reference"), b.Referrer, b.From, b.OID,
		b.To).Remedy("recover all of them to the same recovery point, given as a time\n" +
		"if you did, a commit to several databases lies on both sides of it: choose a time a few seconds earlier")
}
