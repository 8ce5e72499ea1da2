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

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/keypipe"
	"zodbrepl/internal/plain"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

func handoverCommand() *command {
	return &command{
		name:  "handover",
		usage: "exchange the roles of this master and a standby",
		text: `On the standby, watch must run with --accept-handover; its --exec starts the
new ZEO server. On this host, stop ZEO, then run handover.

handover takes ZODB's lock, makes the last backup, ships it, offers the role
and waits. Give it the same blob options as your backups. The standby accepts
when it has applied exactly that backup. Then this node is a standby at the
same position: backup refuses to run here, and watch follows the new master
with deltas. No transaction is lost, and no full copy is needed.

A standby with known damage, or without the blobs, does not accept. --dry-run
reports whether a standby is ready, also while ZEO still runs.

A live backup (backup --live) writes a last increment and pauses. Afterwards
it exits, or resumes if this host is still the master.

If the standby does not accept in time, handover withdraws the offer, and
this host is still the master. If the connection breaks at that moment, the
outcome is unknown. handover reports this; do not start ZEO here until
another run has determined the outcome. It is always safe to run handover
again.`,
		example:    "zodbrepl handover -f /srv/zeo/Data.fs -r /var/backups/zodb \\\n   --target /mnt/zodb",
		codes:      []int{3, 4, 5, 6, 75},
		usual:      "data repository target dry-run storage",
		use:        site.Ships,
		is:         hooked | notifies | changesRole,
		selectedBy: "target blobs",
		unchanged:  noLoss,
		grace:      3, // it withdraws its offer
		settings:   "patches data repository targets:target blobs no-blobs blob-link" + placeSettings,
		options:    func() options { return &handoverOptions{} },
		run:        eachWithResult(runHandover),
	}
}

type handoverOptions struct {
	common
	blobOptions
	to, standby     string
	targets         []string
	wait            time.Duration
	cancel, patches bool
}

func (o *handoverOptions) flags() []cli.Flag {
	return append(o.withPlace(
		o.dataFlag("the master's `DATA.FS`; its ZEO server must be stopped"),
		o.dirFlag(),
		textFlag(&o.to, "to", "", "the `TARGET` that the standby follows; by default the first --target whose "+
			"standby accepts a handover, else the repository"),
		listFlag(&o.targets, "target", "a `TARGET` of the backups"),
		textFlag(&o.standby, "standby", "",
			"the `HOST`, or HOST:DATA.FS, that takes over, if several standbys accept a handover"),
		timeFlag(&o.wait, "wait", handover.DefaultWait,
			"wait at most `TIME` for the standby, then withdraw the offer"),
		boolFlag(&o.cancel, "cancel", "withdraw an offer that the standby has not accepted yet"),
		patchesFlag(&o.patches), o.dryRunFlag(), o.jsonFlag(), o.verboseFlag(),
	), o.blobFlags(&o.blobs)...)
}

func (o *handoverOptions) mode() mode { return mode{plan: o.dryRun || o.cancel} }

func runHandover(ctx context.Context, o *handoverOptions, out *console) (any, error) {
	if o.cancel && o.dryRun {
		return nil, fault.New(fault.Usage, "handover: --cancel and --dry-run exclude each other")
	}
	st, _, err := node.ReadState(o.data)
	if err != nil {
		return nil, err
	}
	blobs, err := o.blobsIn(o.blobs, st.Blobs)
	if err != nil {
		return nil, err
	}
	dir, err := localRepository(o.db.Repository)
	if err != nil {
		return nil, err
	}
	if err := o.db.RefuseTarget(ctx); err != nil {
		return nil, err
	}
	repo := dir.String()
	log := out.logger()
	to, err := o.connect(log)
	if err != nil {
		return nil, err
	}
	places := append(slices.Clone(o.db.Targets), o.db.Repository.AsPath())
	to.MayBegin = true
	where, err := o.chosenTarget(repo)
	if err != nil {
		return nil, err
	}
	where = cmp.Or(where, offeredAt(ctx, o.data, dir, places))
	if where.Name == "" {
		if where, err = accepting(ctx, places, to); err != nil {
			return nil, keeping(err, "nothing was handed over")
		}
	}
	place, err := transport.OpenWith(where.String(), to)
	if err != nil {
		return nil, err
	}
	defer place.Close()
	h := handover.Options{Data: o.data, Repository: backend.Dir(repo), Place: place, Blobs: blobs,
		PlaceName: where.Name,
		Alone: func(ctx context.Context) (func(), error) {
			release, err := live.StepAside(ctx, dir)
			return release, keeping(err, "nothing was handed over")
		},
		Standby: o.standby, Wait: o.wait, DryRun: o.dryRun, Version: version, Log: log}
	last := transport.ContinueOptions{Repository: dir, Data: o.data, Connect: to, Patches: o.patches}
	if !site.IsSamePath(repo, where.Local()) {
		last.Targets = []string{where.String()}
		h.Ship = func(ctx context.Context) error {
			_, err := transport.Ship(ctx, transport.ShipOptions{Repository: backend.Dir(repo),
				Targets: last.Targets, Connect: to, Blobs: blobs.Directory, Log: log,
				Patches: o.patches, BeforePlain: o.warnOfPlainText(where)})
			return keeping(err, "nothing was handed over; the repository is unchanged")
		}
	}
	h.Patches = last.MayPatch
	do := handover.Run
	if o.cancel {
		do = handover.Cancel
	}
	res, err := do(ctx, h)
	if err != nil {
		return nil, err
	}
	return res, out.report(res, func(w io.Writer) {
		if o.print(w, res); res.State == handover.Possible && isTerminal(out.stdout) {
			printNext(w, "", "check that watch is still running on "+res.Successor+": a dry run cannot see that")
		}
	})
}

// chosenTarget returns --to with its key. The bare name of a target, which an offer has, stands for its whole URL.
func (o *handoverOptions) chosenTarget(repo string) (site.Address, error) {
	to := site.Parse(o.to)
	if o.to == "" || site.IsSamePath(repo, to.Local()) {
		return to, nil
	}
	keypipe.Receive(to.Key)
	if o.to == to.Name {
		to = to.Among(o.db.Targets...)
	}
	chosen, err := o.db.AsTargets(to)
	return cmp.Or(chosen...), err
}

// offeredAt returns the one of several places at which the last entry of this master offers its role, if any.
// The handover reports what cannot be read.
func offeredAt(ctx context.Context, data string, own backend.Dir, places []site.Address) (none site.Address) {
	m, err := node.OfMaster(ctx, data, repository.ReadLog(own))
	if err != nil || m.Last.Entry == nil || m.Last.Kind != history.Offered {
		return none
	}
	if st, _, _ := node.ReadState(data); st.Role == node.Promoted && st.Epoch() > m.Epoch() {
		return none // it was promoted since
	}
	for _, where := range places {
		if history.Printable(where.Name) == site.Parse(m.Last.Offer.Target).Name {
			return where
		}
	}
	return none
}

// accepting returns the first of several places with a standby that accepts the role. If there is none, it returns
// the first with any standby, whose reason the handover reports, or else the first.
func accepting(ctx context.Context, places []site.Address, to transport.Options) (site.Address, error) {
	if len(places) == 1 {
		return places[0], nil
	}
	var unknown error
	var followed site.Address
	for _, where := range places {
		place, err := transport.OpenWith(where.String(), to)
		if err == nil {
			var standbys []repository.StandbyStatus
			standbys, _, err = repository.ReadStandbyStatuses(ctx, place)
			place.Close()
			if !backend.AbilitiesOf(place).Has(backend.IsArchive) &&
				slices.ContainsFunc(standbys, func(a repository.StandbyStatus) bool { return a.Acceptance != "" }) {
				return where, nil
			}
			if followed.Name == "" && !backend.AbilitiesOf(place).Has(backend.IsArchive) &&
				slices.ContainsFunc(standbys, repository.StandbyStatus.IsStandby) {
				followed = where
			}
		}
		unknown = errors.Join(unknown, err)
	}
	return cmp.Or(followed, places[0]), unknown
}

func (o *handoverOptions) print(w io.Writer, r handover.Result) {
	switch r.State {
	case handover.Possible:
		plain.Fprintf(w, "%s would be handed over to %s in epoch %d, after transaction %s (%s)\n", r.Data, r.Successor,
			r.Epoch, r.LastTID, timeText(r.LastTime))
		return
	case handover.None:
		plain.Fprintf(w, "%s: no handover is in progress: there is no offer to withdraw\n", r.Data)
		return
	case handover.Withdrawn:
		plain.Fprintf(w, "%s: the offer to %s was withdrawn; this host is still the master: start ZEO again\n", r.Data,
			r.Successor)
		return
	}
	how := "handed over"
	if r.Already {
		how = "was handed over before"
	}
	plain.Fprintf(w, "%s %s to %s: it is the master in epoch %d, after transaction %s (%s), position %d\n",
		r.Data, how, r.Successor, r.Epoch, r.LastTID, timeText(r.LastTime), r.Position)
	if !r.Promoted {
		fmt.Fprintln(w,
			"the new master has taken over, but has not reported yet that it is ready: run zodbrepl status there")
	}
	// The state has the target of the offer, to which the new master need not ship.
	a, watch := o.advisor(), fault.Run("watch", "--data", "DATA.FS", "--from", "REPOSITORY")
	k := a.known()
	k.From, a.known = a.implied().From, func() site.Known { return k }
	fmt.Fprintln(w, "next: do not start ZEO here; disable ZEO and the backups on this host, then follow the new "+
		"master:")
	for _, line := range nextLines(a.complete(watch).Step().String()) {
		fmt.Fprintln(w, " ", line)
	}
}
