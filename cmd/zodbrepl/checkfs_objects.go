package main

import (
	"cmp"
	"context"
	"io"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/siterepair"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/integrity"
)

// checkObjects examines the objects of a file whose structure is sound.
func (o *checkFSOptions) checkObjects(ctx context.Context, state *objects.State,
	out *ui.Console) (objects.Report, error) {
	var check objects.Options
	if o.Blobs != "" {
		tree, err := blob.OpenDirectory(o.Blobs)
		if err != nil {
			return objects.Report{}, fault.New(nil, "the blob directory").Because(err)
		}
		defer tree.Close()
		check.HasBlob = func(oid filestorage.OID, tid filestorage.TID) (bool, error) {
			return tree.Has(blob.Blob{ID: blob.ID{OID: oid, TID: tid}, State: blob.Elsewhere})
		}
	}
	var done func()
	check.Progress, done = out.Progress("objects")
	report, err := state.Check(ctx, check)
	if done(); err != nil || len(report.Problems) == 0 || o.Repository == "" {
		return report, err
	}
	defer o.ReadOnce("")()
	source, err := o.OpenUnsealed(o.Repository, out.Logger())
	if err == nil {
		defer source.Close()
		err = integrity.FindWhole(ctx, source, report.Problems)
	}
	if err != nil && ctx.Err() == nil {
		out.Logger().Warn("not all backups could be searched for the damaged objects", "err", err)
	}
	return report, ctx.Err()
}

// settleObjects records the result in the findings, unless those are nil, and returns its error.
func (o *checkFSOptions) settleObjects(ctx context.Context, out *ui.Console, record *finding.Record, data string,
	r objects.Report) error {
	problem := func(kind objects.ProblemKind, what string, next fault.Step) error {
		i := slices.IndexFunc(r.Problems, func(p objects.Problem) bool { return p.Kind == kind })
		if i < 0 {
			return nil
		}
		if r.Problems[i].Unconverted {
			next = fault.Stepf("%s\n%s", siterepair.ConvertStep, next)
		}
		return fault.New(fault.Corrupt, "%s has %s; the first: %s", o.Data, what, r.Problems[i]).Remedy("%s", next)
	}
	inside := siterepair.LostObjectsStep(o.repair())
	unreadable := problem(objects.Unreadable, fault.Count(r.Unreadable, "unreadable object"), inside)
	dangling := problem(objects.Missing, "references to "+fault.Count(r.Missing, "missing object"), inside)
	blobs := problem(objects.MissingBlob, fault.Count(r.MissingBlobs, "blob")+" without a file",
		o.repair().With("--blobs", site.Absolute(o.Blobs)).Step())
	if log := out.Logger(); record != nil {
		if o.Blobs != "" && blobs == nil {
			record.Settle(ctx, log, finding.DamagedObjects, finding.Thorough, data, nil)
		}
		record.Settle(ctx, log, finding.DamagedObjects, finding.Broad, data, unreadable)
		record.Settle(ctx, log, finding.DanglingReferences, finding.Broad, data, dangling)
		if blobs != nil {
			record.Settle(ctx, log, finding.DamagedObjects, finding.Thorough, data, blobs)
		}
	}
	return cmp.Or(unreadable, blobs, dangling)
}

func printObjects(w io.Writer, r *objects.Report) {
	if r == nil {
		return
	}
	plain.Fprintf(w, "%s examined, with %s and %s\n", fault.Count(r.Examined, "object"),
		fault.Count(r.References, "reference"), fault.Count(r.Blobs, "blob"))
	if r.Weak+r.Foreign > 0 {
		plain.Fprintf(w, "not followed: %s, %s\n", fault.Count(r.Weak, "weak reference"),
			fault.Count(r.Foreign, "cross-database reference"))
	}
	if r.Unexamined > 0 {
		plain.Fprintf(w, "warning: %s not examined: encrypted, or past a limit\n", fault.Count(r.Unexamined, "object"))
	}
	ui.PrintSome(w, "BAD ", r.Problems, r.Unreadable+r.Missing+r.MissingBlobs)
}
