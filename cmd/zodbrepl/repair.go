package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/heal"
	"zodbrepl/internal/look"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/timeout"
	"zodbrepl/internal/units"
	"zodbrepl/restore/repair"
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
repair reads it from an older chain, from --from or from a target.

Without -f, repair replaces the damaged or missing files of the repository by
those of --from and of the targets, and then verifies the repository. With a
configuration it repairs Data.fs, and also the repository if that is known to
be damaged, or if Data.fs needs nothing. --from may be a blob directory.

Everything that repair writes is verified by its hash, so it can be killed
and run again. It lists the damage that it cannot repair, changes nothing
there, and exits with code 4.`,
		example: "zodbrepl repair -f /srv/zeo/Data.fs -r /var/backups/zodb \\\n   --blobs /srv/zeo/blobs\n" +
			"zodbrepl repair -r /var/backups/zodb --from /mnt/zodb",
		codes:     []int{4, 5, 6, 75},
		usual:     "data repository blobs from dry-run storage",
		use:       site.Examines | site.Repairs | site.Decrypts,
		unchanged: "no intact data was changed",
		settings:  "data repository blobs jobs" + placeSettings,
		unused:    []unused{{"blobs", "requires --data; a repository is repaired with its blobs", without("data")}},
		options:   func() options { return &repairOptions{} },
		run:       each(runRepair),
	}
}

type repairOptions struct{ common }

func (o *repairOptions) flags() []cli.Flag {
	return o.withPlace(
		textFlag(&o.data, "data f", "", "repair `DATA.FS`, of a master or a standby"),
		o.repositoryFlag(),
		textFlag(&o.blobs, "blobs", "", "also repair the blobs of DATA.FS in the blob directory `DIR`"),
		textFlag(&o.from, "from", "", "a copy of the `REPOSITORY` with the good files, besides the targets"),
		o.dryRunFlag(), o.jobsFlag(), o.jsonFlag(), o.verboseFlag(),
	)
}

func runRepair(ctx context.Context, o *repairOptions, out *console) error {
	if o.db.From.Is(o.db.Repository) {
		return fault.New(fault.Usage, "repair: --from %s is the repository itself", o.from)
	}
	places, err := o.openAll(out)
	for _, p := range places {
		defer p.Close()
	}
	if errors.Is(err, fault.Usage) && o.db.Repository.Key != "" && o.db.From.Key != "" && o.isKeyTyped {
		return fault.New(nil, "").Because(err).Remedy("%s\n--key applies to both copies; if only one is encrypted, "+
			"put the key into its URL instead: file:///PATH?key=/PATH/recovery.key", fault.Advice(err))
	} else if err != nil {
		return err
	}
	needsDats := sync.OnceValue(func() bool { return heal.NeedsDats(ctx, places[0]) })
	if o.data == "" && len(places) == 1 && !needsDats() {
		return fault.New(fault.Usage, "repair: no other copy of %s is known, so --from is required", places[0]).
			Remedy("give a target or another copy with --from\n" +
				"without a copy, the recovery points that need a damaged file stay lost: run backup --full on the " +
				"master\nto repair a Data.fs instead, give it with -f")
	}
	var sources []backend.Source
	for _, p := range places {
		sources = append(sources, p)
	}
	tell, tellBlobs, done := out.siteProgress("repair")
	local := backend.Dir(o.db.Repository.Local())
	ofRepository := func() (repair.Result, error) {
		r := repair.RepositoryOptions{Place: places[0], Others: sources[1:], Local: local, DryRun: o.dryRun,
			Jobs: o.jobs, Progress: tell, BlobProgress: tellBlobs, Log: out.logger()}
		if o.from != "" {
			r.From, r.Others = sources[1], sources[2:]
		} else if len(sources) == 1 { // its own log has the lines of a .dat
			r.From = sources[0]
		}
		if dir := o.db.From.Dir; isBlobDirectory(ctx, dir) {
			r.From = heal.BlobDirectory(dir)
		}
		return repair.Repository(ctx, r)
	}
	var res repair.Result
	isRepositoryFirst := (o.data == "" || o.includesRepository(ctx, places[0])) && (len(places) > 1 || needsDats())
	if isRepositoryFirst {
		res, err = ofRepository()
	}
	if _, lost := os.Stat(o.data); o.data != "" && ctx.Err() == nil && (lost == nil || res.Repository == "") {
		o.data = site.Absolute(o.data)
		data, failed := repair.Data(ctx, repair.DataOptions{Path: o.data, Blobs: site.Absolute(o.blobs),
			Sources: sources, DryRun: o.dryRun, Jobs: o.jobs, Progress: tell, BlobProgress: tellBlobs,
			Log: out.logger()})
		// No server waits for this repair, and "nothing needs a repair" must hold for the backups too.
		if failed == nil && data.Bytes+data.FileCount == 0 && !isRepositoryFirst && !o.isDataTyped {
			_, err = verify.Repository(ctx, places[0], verify.Options{Local: local, Jobs: o.jobs, Progress: tell,
				Record: !o.dryRun, Log: out.logger()})
			if fault.IsDamage(err) && len(places) > 1 || err == nil && needsDats() {
				res, err = ofRepository()
			}
		}
		if data.Repository != "" {
			data.Files, data.FileCount = append(res.Files, data.Files...), res.FileCount+data.FileCount
			data.Problems, data.OK = append(res.Problems, data.Problems...), data.OK && err == nil
			data.OIDs = append(res.OIDs, data.OIDs...)
			res = data
		}
		res.OK, err = res.OK && failed == nil, cmp.Or(failed, err)
	}
	if done(); errors.Is(err, fault.Corrupt) {
		next := fault.NextStep(err)
		for _, p := range places {
			if sealed := backend.RequireUnsealed(p); sealed != nil {
				out.logger().Warn("an encrypted target was not used", "target", p, "err", sealed, "next",
					"give the path of recovery.key with --key")
				next = fault.Stepf("to read that target too: %s\n%s", o.withRecoveryKey(p),
					cmp.Or(fault.Advice(err), fault.Stepf("%s", fault.FurtherCopy)))
			}
		}
		err = fault.New(nil, "").Because(err).Remedy("%s", next)
	}
	if res.Repository == "" {
		return err
	}
	var damaged damagedObjects
	damaged.addReported(res.Found, o.data, err)
	damaged.Add(res.OIDs...)
	doc := repairDocument{res, damaged.places(ctx, o.newProgress(out), o.data, places[0])}
	return cmp.Or(err, out.report(doc, func(w io.Writer) {
		printRepair(w, res)
		printPlaces(w, doc.Places)
	}))
}

// repairDocument is the result of repair in JSON.
type repairDocument struct {
	repair.Result
	Places []look.Place `json:"damaged_objects,omitempty"`
}

func isBlobDirectory(ctx context.Context, dir string) bool {
	return dir != "" && timeout.Do(ctx, briefly(dir), func() error {
		_, err := os.Stat(filepath.Join(dir, filestorage.BlobLayoutFile))
		return err
	}) == nil && !hasBackups(ctx, backend.Dir(dir))
}

// withRecoveryKey returns the same repair from an encrypted target, with the key that decrypts everything.
func (o *repairOptions) withRecoveryKey(target backend.Source) fault.Command {
	again := fault.Run("repair", "-r", o.repository, "--from", target)
	if o.data != "" {
		again = again.With("-f", o.data)
	}
	if o.data != "" && o.blobs != "" {
		again = again.With("--blobs", site.Absolute(o.blobs))
	}
	return again.With("--key", "RECOVERY.KEY")
}

// includesRepository reports whether the repair of a configured Data.fs is that of its repository too.
func (o *repairOptions) includesRepository(ctx context.Context, repo backend.Source) bool {
	if o.isDataTyped {
		return false
	}
	_, isDamaged := finding.Open(ctx, "", repo).Get(finding.DamagedRepository)
	return isDamaged || o.isRepositoryTyped
}

// openAll opens the repository, --from and the other copies. None is connected to before it is needed.
func (o *repairOptions) openAll(out *console) (places []backend.Place, err error) {
	for _, a := range append([]site.Address{o.db.Repository, o.db.From}, o.db.OtherCopies(shortPatience)...) {
		open := o.open // a target that writer.key seals still has the blob lists
		switch {
		case a.Name == "", a.Is(o.db.From) && len(places) > 1:
			continue
		case a == o.db.Repository, a == o.db.From:
			open = o.openUnsealed
		}
		place, err := open(a.String(), out.logger())
		if err != nil {
			return places, err
		}
		places = append(places, place)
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
