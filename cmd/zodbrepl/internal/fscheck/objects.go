package fscheck

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/siterepair"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity"
)

// checkObjects examines the objects of a file whose structure is sound.
func (o Options) checkObjects(ctx context.Context, state *objects.State) (objects.Report, error) {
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
	check.Progress, done = o.Progress("objects")
	report, err := state.Check(ctx, check)
	done()
	if err != nil || len(report.Problems) == 0 || o.OpenBackups == nil {
		return report, err
	}

	source, err := o.OpenBackups()
	if err == nil {
		defer source.Close()
		err = integrity.FindWhole(ctx, source, report.Problems)
	}
	if err != nil && ctx.Err() == nil {
		o.Log.Warn("not all backups could be searched for the damaged objects", "err", err)
	}
	return report, ctx.Err()
}

// settleObjects records the result in the findings, unless those are nil, and returns its error.
func (o Options) settleObjects(ctx context.Context, record *finding.Record, data string,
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
	if record != nil {
		if o.Blobs != "" && blobs == nil {
			record.Settle(ctx, o.Log, finding.DamagedObjects, finding.Thorough, data, nil)
		}
		record.Settle(ctx, o.Log, finding.DamagedObjects, finding.Broad, data, unreadable)
		record.Settle(ctx, o.Log, finding.DanglingReferences, finding.Broad, data, dangling)
		if blobs != nil {
			record.Settle(ctx, o.Log, finding.DamagedObjects, finding.Thorough, data, blobs)
		}
	}
	return cmp.Or(unreadable, blobs, dangling)
}
