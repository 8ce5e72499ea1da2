package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/restore/integrity"
)

// checkObjects examines the objects of a file whose structure is sound.
func (o *checkFSOptions) checkObjects(ctx context.Context, state *objects.State,
	out *console) (objects.Report, error) {
	var check objects.Options
	if o.blobs != "" {
		tree, err := blob.OpenDirectory(o.blobs)
		if err != nil {
			return objects.Report{}, fault.New(nil, "the blob directory").Because(err)
		}
		defer tree.Close()
		check.HasBlob = func(oid filestorage.OID, tid filestorage.TID) (bool, error) {
			return tree.Has(blob.Blob{ID: blob.ID{OID: oid, TID: tid}, State: blob.Elsewhere})
		}
	}
	var done func()
	check.Progress, done = out.progress("objects")
	report, err := state.Check(ctx, check)
	if done(); err != nil || len(report.Problems) == 0 || o.repository == "" {
		return report, err
	}
	source, err := o.openUnsealed(o.repository, out.logger())
	if err == nil {
		defer source.Close()
		err = integrity.FindWhole(ctx, source, report.Problems)
	}
	if err != nil && ctx.Err() == nil {
		out.logger().Warn("not all backups could be searched for the damaged objects", "err", err)
	}
	return report, ctx.Err()
}

// settleObjects records the result in the findings, unless those are nil, and returns its error.
func (o *checkFSOptions) settleObjects(ctx context.Context, out *console, record *finding.Record, data string,
	r objects.Report) error {
	problem := func(kind objects.ProblemKind, what string, next fault.Step) error {
		i := slices.IndexFunc(r.Problems, func(p objects.Problem) bool { return p.Kind == kind })
		if i < 0 {
			return nil
		}
		if r.Problems[i].Unconverted {
			next = fault.Stepf("if the database comes from Python 2, stop the server and convert its records with "+
				"zodbupdate --convert-py3\n%s", next)
		}
		return fault.New(fault.Corrupt, "%s has %s; the first: %s", o.data, what, r.Problems[i]).Remedy("%s", next)
	}
	inside := fault.Stepf("if the bytes were damaged after a backup, stop the server and restore them: %s\n"+
		"otherwise recover a recovery point at which the object was whole, and copy it from there: %s", o.repair(),
		fault.Run("recover", "-r", o.backups(), "--at", "MOMENT", "-o", "FILE"))
	unreadable := problem(objects.Unreadable, fault.Count(r.Unreadable, "unreadable object"), inside)
	dangling := problem(objects.Missing, "references to "+fault.Count(r.Missing, "missing object"), inside)
	blobs := problem(objects.MissingBlob, fault.Count(r.MissingBlobs, "blob")+" without a file",
		o.repair().With("--blobs", site.Absolute(o.blobs)).Step())
	if log := out.logger(); record != nil {
		if o.blobs != "" && blobs == nil {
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

// shownProblems is the number of damaged objects, ranges or files that are printed.
const shownProblems = 50

// printSome prints the first lines of a list of count things.
func printSome[T any](w io.Writer, label string, some []T, count int64) {
	for _, line := range some[:min(len(some), shownProblems)] {
		plain.Fprintf(w, "%s %s\n", label, fmt.Sprint(line))
	}
	if more := count - int64(min(len(some), shownProblems)); more > 0 {
		plain.Fprintf(w, "%s and %d more; --json lists up to %d\n", label, more, objects.Listed)
	}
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
	printSome(w, "BAD ", r.Problems, r.Unreadable+r.Missing+r.MissingBlobs)
}
