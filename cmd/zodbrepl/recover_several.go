package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/restore/integrity"
)

// runRecoveries recovers one database, or all of the configuration into a directory.
func runRecoveries(ctx context.Context, r *request) error {
	if r.options.(*recoverOptions).ifMissing {
		return runRecoveriesIfMissing(ctx, r)
	}
	if !r.isForSeveral() {
		return eachWithResult(runRecover)(ctx, r)
	}
	all := r.options.(*recoverOptions)
	if all.given["blobs"] || all.stdout {
		return fault.New(fault.Usage, "recover: --blobs and --stdout are for one database").
			Remedy("omit them, or select a database with --storage")
	}
	var recovered []integrity.Database
	err := eachWithResult(func(ctx context.Context, o *recoverOptions, out *console) (any, error) {
		if err := o.intoDirectory(); err != nil {
			return nil, err
		}
		recovered = append(recovered, integrity.Database{Name: o.storage, Path: o.output})
		return runRecover(ctx, o, out)
	})(ctx, r)
	if err != nil || all.dryRun {
		return err
	}
	out := r.console()
	checked, err := checkFit(ctx, recovered, out.logger())
	if err == nil && !out.json {
		plain.Fprintf(out.resultWriter(), "checked %s between the databases\n", fault.Count(checked, "reference"))
	}
	return keeping(err, "every database is recovered")
}

// intoDirectory makes the output and the blob directory those of this database in the directory of --output.
func (o *recoverOptions) intoDirectory() error {
	dir := filepath.Join(o.output, o.storage)
	if o.output = filepath.Join(dir, "Data.fs"); !o.noBlobs {
		o.blobs = filepath.Join(dir, "blobs")
	}
	if o.dryRun {
		return nil
	}
	return durable.MakeDirs(dir)
}

// warnOfMisfit checks the references between the configured databases, after the Data.fs of one was replaced. It only
// warns: the others may be recovered next.
func (o *recoverOptions) warnOfMisfit(ctx context.Context, log *slog.Logger) {
	if o.file == nil || o.dryRun || !site.IsSamePath(o.db.Configured.Data, o.output) {
		return
	}
	file, _ := o.file.read() // it was read a moment ago
	var databases []integrity.Database
	for _, s := range file.Storages {
		if _, err := os.Stat(first(s, "data")); err == nil {
			databases = append(databases, integrity.Database{Name: s.Name, Path: first(s, "data")})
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
