package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
	"zodbrepl/transport/ssh"
)

func backupCommand() *cli.Command {
	return command(&cli.Command{
		Name:  "backup",
		Usage: "back up everything committed since the last backup",
		Flags: append(withPlace(
			dataFlag("the live `DATA.FS`"),
			dirFlag,
			&cli.BoolFlag{Name: "full", Aliases: []string{"F"}, Usage: "write a full, which begins a new chain"},
			&cli.StringFlag{Name: "full-every",
				Usage: "write a full by itself when the newest chain has that `AGE`: 30d, 1m, 1y5m7d2h"},
			&cli.IntFlag{Name: "full-above",
				Usage: "write a full by itself when the deltas of the newest chain take more than `PERCENT` of the " +
					"size of its full"},
			&cli.StringFlag{Name: "full-at",
				Usage: "write a full that is due by itself only at these `TIMES` of the day: 02:00-05:00, in local " +
					"time. If that was not possible for two days, it is written at any time"},
			&cli.BoolFlag{Name: "deep",
				Usage: "first compare everything that is backed up with Data.fs, not only its end; with --blobs, " +
					"also read the blobs in the repository, and bring damaged ones again"},
			&cli.StringFlag{Name: "codec",
				Usage: "how increments are compressed: `CODEC` is gzip, zstd or none; repozo cannot read zstd. " +
					"By default zstd in a repository of zstd, else gzip"},
			levelFlag, jobsFlag, niceFlag,
			&cli.BoolFlag{Name: "adopt",
				Usage: "continue the history of another host or path, once: this host was renamed, or Data.fs moved"},
			&cli.BoolFlag{Name: "replaced",
				Usage: "back up a Data.fs that lacks backed-up transactions, once: it was replaced or went back"},
			&cli.StringSliceFlag{Name: "require-address",
				Usage: "refuse unless this host has the master's `ADDRESS`, an IP address or a name; may be repeated"},
			&cli.StringSliceFlag{Name: "ship",
				Usage: "then send the increments to `TARGET`, as zodbrepl ship does; may be repeated"},
			&cli.BoolFlag{Name: "prune",
				Usage: "then remove old chains as zodbrepl prune does, once a day; the configuration or the " +
					"environment says what to keep"},
			pruneTargetsFlag,
			&cli.IntFlag{Name: "wait-for",
				Usage: "then wait until `N` standbys have everything, as zodbrepl wait does"},
			&cli.DurationFlag{Name: "timeout", Value: time.Minute, Usage: "with --wait-for: fail after `TIME`"},
			jsonFlag, verboseFlag,
		), append(blobFlags(), liveFlags()...)...),
		Action: func(c *cli.Context) error {
			if c.Bool("live") {
				return asService(c, backupAction(c))
			}
			return backupAction(c)
		},
	}, nil, `Reads the live Data.fs up to its last commit and writes a delta, which
continues the newest chain of the repository. It writes a full instead if
there is no chain or if Data.fs was packed. Before that full it saves the
transactions between the last backup and the pack, if Data.fs.old still has
them. If nothing was committed, it writes nothing. If Data.fs lacks
transactions that are backed up, and no pack explains it, it refuses (5).

It takes no lock and does not need ZEO: a server may be writing. repozo can
read the result, unless the codec is zstd. zstd is smaller, and faster to
write and to read. A repository holds either zstd increments, or gzip and
uncompressed ones.

With --blobs, the repository also gets each blob that a transaction names,
once, however many chains name it. The first run with --blobs brings those of
the whole chain. A run that is interrupted copies none of them again. If the
blob directory lacks one, nothing is published (4). A full looks whether the
repository still has all of its blobs, by their sizes, and brings again what
is lost. --deep does so by their content, and needs no full. A host that was
promoted needs no --blobs: it knows the directory that watch has filled.

With --full-every and --full-above it begins a new chain from time to time,
so that prune can remove the old ones. The delta is written and sent first.
If the full fails, the run ends with an error. It is tried again after 12
hours.

With --prune, the first backup of a day that succeeds, also to all targets,
runs zodbrepl prune on the repository. --prune-targets does so on each target
that has everything. If that fails, it is logged, and the result is the same.

With --wait-for N, it ends with 0 when N standbys of the repository and the
targets have everything durably, and with 6 if that takes too long. So a
script knows that a deployment is safe.

Run by cron, it prints nothing on success. If it writes a full that no option
asks for, it prints a warning on standard error.`,
		"zodbrepl backup -f /srv/zeo/Data.fs -r /var/backups/zodb --ship /mnt/zodb", 3, 4, 5, 6, 75)
}

func backupAction(c *cli.Context) error {
	if err := checkTargets(c.StringSlice("ship")); err != nil {
		return err
	}
	repo, err := localRepository(c.String("repository"))
	if err != nil {
		return err
	}
	if err := lowerPriority(c); err != nil {
		return err
	}
	policy, err := fullPolicy(c)
	if err != nil {
		return err
	}
	st, _, err := node.ReadState(c.String("data"))
	if err != nil {
		return err
	}
	blobs, err := blobOptions(c, st.Blobs)
	if err != nil {
		return err
	}
	to, err := targetOptions(c)
	if err != nil {
		return err
	}
	if err := node.RequireAddresses(c.Context, c.StringSlice("require-address")); err != nil {
		return err
	}
	log := logger(c)
	blobs.Deep = c.Bool("deep")
	targets := c.StringSlice("ship")
	o := incremental.BackupOptions{
		Data: c.String("data"), Repository: repo, Full: c.Bool("full"), Policy: policy,
		Deep: c.Bool("deep"), Adopt: c.Bool("adopt"), Replaced: c.Bool("replaced"), Codec: c.String("codec"),
		Effort:  codec.Effort{Level: c.Int("level"), Jobs: c.Int("jobs")},
		Version: version, Log: log, Blobs: blobs,
	}
	if len(targets) > 0 { // the history of a lost repository goes on, as its targets have it
		o.RestoreLog = func(ctx context.Context) error {
			_, err := transport.Continue(ctx, transport.ContinueOptions{Repository: repo, Data: c.String("data"),
				Targets: targets, Options: to, Adopt: c.Bool("adopt"), Promoted: st.Epoch(), Log: log})
			return keeping(err, "nothing was backed up")
		}
	}
	if c.Bool("live") && c.Int("wait-for") > 0 {
		return fault.New(fault.Usage, "backup --live does not end, so --wait-for has no meaning").
			Keeping("nothing was backed up").Remedy("zodbrepl wait waits beside a live backup")
	}
	if c.Bool("live") {
		return backupLive(c, o, targets, to)
	}
	out, err := backupOnce(c, o, targets, to)
	if err != nil || c.Int("wait-for") == 0 {
		return err
	}
	w := waiting{tid: out.LastTID, data: o.Data, standbys: c.Int("wait-for"), timeout: c.Duration("timeout")}
	for _, where := range append([]string{repo.String()}, targets...) {
		place, err := transport.Open(where, to)
		if err != nil {
			return err
		}
		defer place.Close()
		w.places = append(w.places, place)
	}
	_, err = w.wait(c.Context)
	return keeping(err, "everything is backed up")
}

// backupOnce backs up, ships and prunes.
func backupOnce(c *cli.Context, o incremental.BackupOptions, targets []string,
	to ssh.Options) (backupDocument, error) {
	repo, log := o.Repository, o.Log
	lock, err := live.Lock(repo)
	if errors.Is(err, fault.Busy) {
		from := slices.Concat(targets, []string{repo.String()})[0]
		err = fault.New(nil, "").Because(err).Remedy("wait for that run to end. If it is a live backup, it brings "+
			"every commit, and this ends when a standby has them: zodbrepl wait --from %s --data %s. To back up by "+
			"hand, stop it first: systemctl stop zodbrepl-live@%s", from, o.Data, cmp.Or(c.String("storage"), "NAME"))
	}
	if err != nil {
		return backupDocument{}, err
	}
	defer lock.Close()
	out, err := withDueFull(c, func(due incremental.DueFull) (out backupDocument, err error) {
		var done func()
		o.Progress, o.Blobs.Progress, done = siteProgress(c, "backup")
		o.Due = due
		out.BackupResult, err = node.Backup(c.Context, o)
		done()
		if err != nil {
			return out, err
		}
		tellFull(log, out.BackupResult)
		if len(targets) > 0 {
			out.Ship, err = ship(c, transport.ShipOptions{Repository: repo, Targets: targets, Options: to,
				Replaced: o.Replaced, Blobs: o.Blobs.Directory})
		}
		return out, cmp.Or(out.Damage, err)
	})
	if out.Action == "" {
		return out, err
	}
	err = cmp.Or(err, quietly(c, out, func(w io.Writer) { printBackup(w, out.BackupResult) }))
	if err == nil && c.Bool("prune") {
		err = pruneRepository(c, repo)
	}
	pruneTargets(c, repo, out.Ship)
	return out, err
}

// backupDocument is the result of backup in JSON.
type backupDocument struct {
	incremental.BackupResult
	Ship []transport.TargetResult `json:"ship,omitempty"`
}

func printBackup(w io.Writer, r incremental.BackupResult) {
	if r.Action == "none" {
		fmt.Fprintf(w, "nothing was committed since the last backup (position %d, last transaction %s)\n",
			r.Position, r.LastTID)
		return
	}
	if r.Transactions == 0 && r.Action == string(history.Delta) {
		also := "this host and path continue the history now"
		if r.Blobs > 0 {
			also = fmt.Sprintf("%s of earlier transactions, %s", fault.Count(r.Blobs, "blob"), bytesText(r.BlobBytes))
		}
		fmt.Fprintf(w, "nothing was committed since the last backup; %s\n", also)
		return
	}
	fmt.Fprintf(w, "%s %s: %d transactions up to %s (%s), %s of Data.fs in %s\n", r.Action, r.File, r.Transactions,
		r.LastTID, timeText(r.LastTID.Time()), bytesText(r.Position-r.Start), bytesText(r.StoredSize))
	if r.BlobBytes > 0 {
		fmt.Fprintf(w, "%s, %s\n", fault.Count(r.Blobs, "blob"), bytesText(r.BlobBytes))
	}
	if r.OldFile != "" {
		fmt.Fprintf(w, "delta %s before it: what was committed before the pack, from Data.fs.old\n", r.OldFile)
	}
	if r.Reason != "" {
		fmt.Fprintf(w, "a full, because: %s\n", r.Reason)
	}
}
