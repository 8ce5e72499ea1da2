package main

import (
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/incremental"
	"zodbrepl/incremental/codec"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

func backupCommand() *command {
	return &command{
		name:  "backup",
		usage: "back up everything committed since the last backup",
		text: `Reads the live Data.fs up to its last commit and writes a delta, which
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
		example: "zodbrepl backup -f /srv/zeo/Data.fs -r /var/backups/zodb --ship /mnt/zodb",
		codes:   []int{3, 4, 5, 6, 75},
		options: func() options { return &backupOptions{} },
		run:     backupAll,
	}
}

type backupOptions struct {
	common
	blobOptions
	fullOptions
	liveOptions
	deep, adopt, replaced   bool
	codec, nice             string
	level                   int
	requireAddress, targets []string
	prune, pruneTargets     bool
	waitFor                 int
	timeout                 time.Duration
}

func (o *backupOptions) flags() []cli.Flag {
	own := slices.Concat([]cli.Flag{o.dataFlag("the live `DATA.FS`"), o.dirFlag()}, o.fullFlags(), []cli.Flag{
		boolFlag(&o.deep, "deep", "first compare everything that is backed up with Data.fs, not only its end; with "+
			"--blobs, also read the blobs in the repository, and bring damaged ones again"),
		textFlag(&o.codec, "codec", "", "how increments are compressed: `CODEC` is gzip, zstd or none; repozo cannot "+
			"read zstd. By default zstd in a repository of zstd, else gzip"),
		intFlag(&o.level, "level", 0, "the `LEVEL` of compression: gzip 1 (fastest) to 9 (smallest), zstd 1 to 4"),
		o.jobsFlag(), niceFlag(&o.nice),
		boolFlag(&o.adopt, "adopt",
			"continue the history of another host or path, once: this host was renamed, or Data.fs moved"),
		boolFlag(&o.replaced, "replaced",
			"back up a Data.fs that lacks backed-up transactions, once: it was replaced or went back"),
		listFlag(&o.requireAddress, "require-address",
			"refuse unless this host has the master's `ADDRESS`, an IP address or a name"),
		listFlag(&o.targets, "ship", "then send the increments to `TARGET`, as zodbrepl ship does"),
		boolFlag(&o.prune, "prune", "then remove old chains as zodbrepl prune does, once a day; the configuration or "+
			"the environment says what to keep"),
		pruneTargetsFlag(&o.pruneTargets),
		intFlag(&o.waitFor, "wait-for", 0, "then wait until `N` standbys have everything, as zodbrepl wait does"),
		timeFlag(&o.timeout, "timeout", time.Minute, "with --wait-for: fail after `TIME`"),
		o.jsonFlag(), o.verboseFlag(),
	})
	return slices.Concat(o.withPlace(own...), o.blobFlags(&o.blobs), o.liveFlags())
}

func (o *backupOptions) mode() mode { return mode{service: o.live} }

// runBackup backs up one database. turn is nil unless that is one of several.
func runBackup(ctx context.Context, o *backupOptions, out *console, turn *fullTurn) (any, error) {
	b, err := newBackup(ctx, o, out)
	switch {
	case err != nil && !o.live:
		return nil, err
	case err != nil:
		return nil, asService(ctx, err)
	case o.live && o.waitFor > 0:
		return nil, fault.New(fault.Usage, "backup --live does not end, so --wait-for has no meaning").
			Keeping("nothing was backed up").Remedy("zodbrepl wait waits beside a live backup")
	case o.live && turn != nil:
		return nil, fault.New(fault.Usage, "backup --live is for one database").Keeping("nothing was backed up").
			Remedy("name it with --storage, and run one service for each")
	case o.live:
		return nil, asService(ctx, b.runLive(ctx))
	}
	doc, err := b.runOnce(ctx, turn)
	if doc.Action == "" {
		return nil, err
	}
	if err == nil && o.waitFor != 0 {
		err = b.waitForStandbys(ctx, doc.LastTID)
	}
	return doc, err
}

// backup is a backup command whose options are checked.
type backup struct {
	*backupOptions
	out  *console
	base incremental.BackupOptions // of each increment
	to   transport.Options
}

func newBackup(ctx context.Context, o *backupOptions, out *console) (*backup, error) {
	if err := checkTargets(o.targets); err != nil {
		return nil, err
	}
	repo, err := localRepository(o.repository)
	if err != nil {
		return nil, err
	}
	log := out.logger()
	if err := lowerPriority(o.command, o.nice, log); err != nil {
		return nil, err
	}
	b := &backup{backupOptions: o, out: out, base: incremental.BackupOptions{Data: o.data, Repository: repo,
		Full: o.full, Deep: o.deep, Adopt: o.adopt, Replaced: o.replaced, Codec: o.codec,
		Effort: codec.Effort{Level: o.level, Jobs: o.jobs}, Version: version, Log: log}}
	if b.base.Policy, err = o.policy(); err != nil {
		return nil, err
	}
	st, _, err := node.ReadState(o.data)
	if err != nil {
		return nil, err
	}
	if b.base.Blobs, err = o.blobsIn(o.blobs, st.Blobs); err != nil {
		return nil, err
	}
	b.base.Blobs.Deep = o.deep
	if b.to, err = o.connect(log); err != nil {
		return nil, err
	}
	if len(o.targets) > 0 { // the history of a lost repository goes on, as its targets have it
		b.base.RestoreLog = func(ctx context.Context) error {
			_, err := transport.Continue(ctx, transport.ContinueOptions{Repository: repo, Data: o.data,
				Targets: o.targets, Connect: b.to, Adopt: o.adopt, Promoted: st.Epoch(), Log: log})
			return keeping(err, "nothing was backed up")
		}
	}
	return b, node.RequireAddresses(ctx, o.requireAddress)
}
