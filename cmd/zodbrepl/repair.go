package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/units"
	"zodbrepl/restore/repair"
	"zodbrepl/transport"
)

func repairCommand() *command {
	return &command{
		name:  "repair",
		usage: "restore damaged parts of a Data.fs or of a repository",
		text: `With -f, repair compares Data.fs with its backups, and writes the good bytes
over each damaged range. Transactions that are not backed up yet stay as they
are. The overwritten bytes are saved as DATA.FS.overwritten-TIME. Stop the
ZEO server first, or on a standby watch: repair takes ZODB's lock. With
--blobs it also reads every blob, and restores those that are missing or
damaged; for that the server may keep running. If a backup is damaged too,
repair reads it from --from or from a target.

Without -f, repair replaces the damaged or missing files of the repository by
those of the copy at --from, and then verifies the repository.

Everything that repair writes is verified by its hash, so it can be killed
and run again. It lists the damage that it cannot repair, changes nothing
there, and exits with code 4.`,
		example: "zodbrepl repair -f /srv/zeo/Data.fs -r /var/backups/zodb \\\n   --blobs /srv/zeo/blobs\n" +
			"zodbrepl repair -r /var/backups/zodb --from /mnt/zodb",
		codes:   []int{4, 5, 6, 75},
		usual:   "data repository blobs from dry-run storage",
		options: func() options { return &repairOptions{} },
		run:     each(runRepair),
	}
}

type repairOptions struct{ common }

func (o *repairOptions) flags() []cli.Flag {
	return o.withPlace(
		textFlag(&o.data, "data f", "", "repair `DATA.FS`, of a master or a standby"),
		o.repositoryFlag(),
		textFlag(&o.blobs, "blobs", "", "also repair the blobs of DATA.FS in the blob directory `DIR`"),
		textFlag(&o.from, "from", "", "another copy of the `REPOSITORY`, such as a target, that has the good files"),
		o.dryRunFlag(), o.jobsFlag(), o.jsonFlag(), o.verboseFlag(),
	)
}

func (o *repairOptions) advisor() advisor { return o.ofComparison() }

func runRepair(ctx context.Context, o *repairOptions, out *console) error {
	switch {
	case o.data == "" && o.from == "":
		return fault.New(fault.Usage, "repair: --data or --from is required").
			Remedy("to repair a Data.fs, give it with -f\n" +
				"to repair the repository, give another copy of it with --from")
	case o.from != "" && transport.TargetName(o.from) == transport.TargetName(o.repository):
		return fault.New(fault.Usage, "repair: --from %s is the repository itself", o.from)
	}
	places, err := o.openAll(ctx, out)
	for _, p := range places {
		defer p.Close()
	}
	if err != nil {
		return err
	}
	tell, tellBlobs, done := out.siteProgress("repair")
	var res repair.Result
	if o.data == "" {
		res, err = repair.Repository(ctx, repair.RepositoryOptions{Place: places[0], From: places[1],
			Local: backend.Dir(transport.LocalDir(o.repository)), DryRun: o.dryRun, Jobs: o.jobs, Progress: tell,
			BlobProgress: tellBlobs, Log: out.logger()})
	} else {
		data := repair.DataOptions{Path: absolute(o.data), DryRun: o.dryRun, Jobs: o.jobs, Progress: tell,
			BlobProgress: tellBlobs, Log: out.logger()}
		o.data, data.Blobs = data.Path, absolute(o.blobs)
		for _, p := range places {
			data.Sources = append(data.Sources, p)
		}
		res, err = repair.Data(ctx, data)
	}
	if done(); errors.Is(err, fault.Corrupt) {
		for _, p := range places {
			if sealed := backend.RequireUnsealed(p); sealed != nil {
				out.logger().Warn("an encrypted target was not used", "target", p, "err", sealed, "next",
					"give the path of recovery.key with --key")
			}
		}
	}
	if res.Repository == "" {
		return err
	}
	return cmp.Or(err, out.report(res, func(w io.Writer) { printRepair(w, res) }))
}

// openAll opens the repository, --from and, for a Data.fs, the targets: those of the configuration, or else those that
// this host has shipped to. None is connected to before it is needed.
func (o *repairOptions) openAll(ctx context.Context, out *console) (places []backend.Place, err error) {
	all := []string{o.repository, o.from}
	if o.data != "" {
		for _, target := range o.database().Settings["targets"].Values {
			all = append(all, o.keyed(target))
		}
	}
	if dir := transport.LocalDir(o.repository); o.data != "" && o.file == nil && dir != "" {
		all = slices.Concat(all, hints.Targets(ctx, backend.Dir(dir)))
	}
	var opened []string
	for _, where := range all {
		if where == "" || slices.Contains(opened, transport.TargetName(where)) {
			continue
		}
		open := o.open // a target that writer.key seals still has the blob lists
		if where == o.repository || where == o.from {
			open = o.openUnsealed
		}
		place, err := open(o.rekeyed(where), out.logger())
		if err != nil {
			return places, err
		}
		places, opened = append(places, place), append(opened, transport.TargetName(where))
	}
	return places, nil
}

func printRepair(w io.Writer, r repair.Result) {
	verb := "restored"
	if r.DryRun {
		verb = "would restore"
	}
	printComparison(w, r.Found, true)
	if r.Bytes > 0 {
		plain.Fprintf(w, "%s %s of %s\n", verb, units.Bytes(r.Bytes), r.Found.Data)
	}
	if r.Saved != "" {
		plain.Fprintf(w, "the damaged bytes are saved in %s\n", r.Saved)
	}
	printSome(w, verb, r.Files, r.FileCount)
	printSome(w, "NOT REPAIRED", r.Problems, int64(len(r.Problems)))
	if r.OK && r.Bytes+r.FileCount == 0 {
		plain.Fprintf(w, "nothing needs a repair\n")
	}
}
