package main

import (
	"cmp"
	"context"
	"io"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/moment"
	"zodbrepl/restore"
	"zodbrepl/restore/export"
)

func exportCommand() *command {
	return &command{
		name:  "export",
		usage: "write one deleted folder or object as a .zexp file for Zope",
		text: `Writes an object and all that it refers to, with its blobs, exactly as ZODB's
exportFile does. Zope imports the file into the running site, so nobody loses
later work. export stops and locks nothing, and needs no Python.

Without --at it takes the newest recovery point that has the object, and
shows the transaction that removed it. It searches the chains from the newest
to the oldest, and then the configured targets. Each chain is recovered
without blobs to a temporary file in --scratch, if that has the free space.

PATH begins at the root's Application, or at the root if there is none. It
leads through attributes, persistent mappings, BTrees and Plone's folders. If
it is wrong, the error lists the nearest names.

If references lead from the object to one of its containers, the export would
have the whole container. Then export shows the references, and writes
nothing. --cut-parents exports the object alone, and lists what to set after
the import. For a file or a text as itself, use dump.`,
		example:  "zodbrepl export -r /var/backups/zodb --path /Plone/news -o news.zexp",
		codes:    []int{4, 5, 6, 75},
		usual:    "repository path output at",
		use:      site.Examines | site.Decrypts,
		is:       portable,
		settings: "repository blobs jobs scratch" + placeSettings,
		unused: []unused{
			unusedWithData,
			{"with-parents", "cannot be used with --cut-parents",
				func(v *values) bool { return v.isOn("cut-parents") }},
			{"path removed-in", "cannot be used with --oid, which names the object", with("oid")},
			{"at", "cannot be used with --removed-in, which takes the state before that transaction",
				with("removed-in")},
		},
		options: func() options { return &exportOptions{} },
		run:     each(runExport),
	}
}

type exportOptions struct {
	objectOptions
	removedIn, output                         string
	withParents, cutParents, skipMissingBlobs bool
}

func (o *exportOptions) flags() []cli.Flag {
	return o.objectFlags(
		textFlag(&o.removedIn, "removed-in", "", "the object that the transaction `TID` removed; "+
			"if there are several, --path selects one"),
		textFlag(&o.output, "output o", "", "write `FILE`. It replaces only another .zexp file"),
		boolFlag(&o.cutParents, "cut-parents", "leave out the references to the containers of the object"),
		boolFlag(&o.withParents, "with-parents", "export an object even if it refers to one of its containers"),
		boolFlag(&o.skipMissingBlobs, "skip-missing-blobs", "export missing and damaged blobs as empty files"),
		o.dryRunFlag(),
	)
}

// request returns what the options say about the object and the output.
func (o *exportOptions) request() (e export.Options, err error) {
	e = export.Options{Scratch: o.scratch, Blobs: o.blobs, Path: strings.TrimSpace(o.path), Output: o.output,
		WithParents: o.withParents, CutParents: o.cutParents, SkipMissingBlobs: o.skipMissingBlobs, DryRun: o.dryRun,
		Jobs: o.jobs}
	switch e.OID, err = o.object(); {
	case o.repository == "" && o.data == "":
		return e, fault.New(fault.Usage, "export: --repository or --data is required")
	case e.Path == "" && o.oid == "" && o.removedIn == "":
		return e, fault.New(fault.Usage, "export: --path, --oid or --removed-in is required").
			Remedy("name the object, for example with --path /Plone/news")
	case err != nil:
		return e, err
	case o.output == "-" || o.output == "" && !o.dryRun:
		return e, fault.New(fault.Usage, "export: --output must name a file").Remedy("name the file: -o FILE.zexp")
	case o.removedIn != "":
		if e.RemovedIn, err = moment.ParseTID(o.removedIn); err != nil {
			return e, fault.New(fault.Usage, "export: --removed-in").Because(err).
				Remedy("give the tid of the transaction, as the status page and zodbrepl inspect show it")
		}
	}
	return e, nil
}

func runExport(ctx context.Context, o *exportOptions, out *console) error {
	e, err := o.request()
	if err != nil {
		return err
	}
	progress := o.newProgress(out)
	e.Log, e.Progress, e.Tell = out.logger(), progress.set, progress.tell
	o.hasOneAttempt = o.skipMissingBlobs
	var res export.Result
	run := func(source backend.Place, at restore.Moment) (err error) {
		defer progress.end()
		if e.Source = source; o.at != "" {
			e.At = &at
		}
		res, err = export.Run(ctx, e)
		return err
	}
	switch {
	case o.data != "":
		var at restore.Moment
		if at, err = o.momentInFile(ctx, out); err == nil {
			e.Data, e.Blobs = o.data, cmp.Or(o.blobs, o.blobsOfData())
			err = run(nil, at)
		}
	case e.RemovedIn != 0:
		err = o.withValue(ctx, moment.Value{TID: e.RemovedIn, Before: true}, out, run)
	case o.at != "":
		err = o.withMoment(ctx, o.at, out, run)
	default:
		e.Seen = &restore.Seen{}
		err = o.fromAnyCopy(ctx, progress, run)
	}
	if res.Objects == 0 {
		return err
	}
	if ext := filepath.Ext(o.output); ext != "" && ext != ".zexp" && !out.json {
		progress.tell("note: the output is a .zexp file for Zope; for a file or a text as itself, use zodbrepl dump")
	}
	return cmp.Or(out.report(res, func(w io.Writer) { printExport(w, res, o.at == "") }), err)
}
