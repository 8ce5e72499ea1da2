package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/durable"
	"zodbrepl/internal/fault"
	"zodbrepl/restore"
)

// runRecoveriesIfMissing recovers each database whose Data.fs is missing. For the others no hook runs either: the one
// before a recovery usually stops the server.
func runRecoveriesIfMissing(ctx context.Context, r *request) error {
	if all := r.options.shared(); r.isForSeveral() && (all.given["output"] || all.given["blobs"]) {
		return fault.New(fault.Usage, "recover --if-missing: --output and --blobs are for one database").
			Remedy("omit them, or select a database with --storage")
	}
	for _, j := range r.jobs {
		o := j.options.(*recoverOptions)
		missing, err := interruptible(ctx, func() (bool, error) { return restore.IsMissing(o.output) })
		if o.isPresent = err == nil && !missing; o.isPresent { // the job reports the error
			o.before, o.after = "", ""
		}
	}
	return eachWithResult(runRecoverIfMissing)(ctx, r)
}

func runRecoverIfMissing(ctx context.Context, o *recoverOptions, out *console) (any, error) {
	if o.output == "" {
		return nil, fault.New(fault.Usage, "recover --if-missing: --output or the setting data is required")
	}
	res, err := o.recoverIfMissing(ctx, out)
	if err != nil {
		return nil, err
	}
	if fi, err := os.Stat(o.output); err == nil && fi.Size() == 0 {
		out.logger().Warn("Data.fs is an empty file: a server will begin a new database in it", "data", o.output,
			"next", "to recover instead, remove that file")
	}
	return res, out.report(res, func(w io.Writer) { printRecovery(w, res) })
}

func (o *recoverOptions) recoverIfMissing(ctx context.Context, out *console) (restore.RecoverResult, error) {
	skipped := restore.RecoverResult{Output: o.output, DryRun: o.dryRun, Skipped: restore.SkippedExists}
	if o.isPresent {
		return skipped, nil
	}
	if missing, err := restore.IsMissing(o.output); !missing { // a hook may have mounted it
		return skipped, err
	}
	r, err := o.recovery(out)
	if err != nil {
		return skipped, err
	}
	ship, err := resolve[*shipOptions](shipCommand(), &o.common)
	if err != nil {
		return skipped, err
	}
	var all []backend.Source
	for _, where := range append([]string{o.repository}, ship.targets...) {
		place, err := o.open(where, r.Log)
		if err != nil {
			return skipped, err
		}
		defer place.Close()
		all = append(all, place)
	}
	if r.Source, err = restore.SourceFor(ctx, o.output, all, r.Log); r.Source == nil {
		if errors.Is(err, fault.Diverged) && !o.dryRun { // the suggested recovery needs it, and an image has no mkdir
			_ = durable.MakeDirs(filepath.Dir(o.output))
		}
		skipped.Skipped, skipped.Repository = restore.SkippedNew, all[0].String()
		return skipped, err
	}
	if r.Source.String() != all[0].String() {
		r.Log.Warn("the repository does not have the newest recovery point: using a target", "repository", all[0],
			"target", r.Source)
	}
	res, err := o.recoverWith(ctx, r, out)
	if err == nil {
		o.warnOfMisfit(ctx, r.Log)
	}
	return res, err
}
