package main

import (
	"context"
	"path/filepath"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/references"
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
		recovered = append(recovered, integrity.Database{Name: o.DB.Configured.NameInZODB(), Path: o.output})
		return runRecover(ctx, o, out)
	})(ctx, r)
	if err != nil || all.DryRun {
		return err
	}
	return reportFit(ctx, recovered, r.Console())
}

// reportFit checks the references between databases that were recovered together.
func reportFit(ctx context.Context, recovered []integrity.Database, out *ui.Console) error {
	checked, err := references.CheckFit(ctx, recovered, out.Logger())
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
