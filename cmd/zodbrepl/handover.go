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

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
	"zodbrepl/transport/live"
)

func handoverCommand() *app.Command {
	return &app.Command{
		Name:  "handover",
		Usage: "exchange the roles of this master and a standby",
		Text: `On the standby, watch must run with --accept-handover; its --exec starts the
new ZEO server. On this host, stop ZEO, then run handover. Afterwards,
restart the ZEO clients.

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
		Example:    "zodbrepl handover -f /srv/zeo/Data.fs -r /var/backups/zodb \\\n   --target /mnt/zodb",
		Codes:      []int{3, 4, 5, 6, 75},
		Usual:      "data repository target dry-run storage",
		Use:        site.Ships,
		Is:         app.Hooked | app.Notifies | app.ChangesRole,
		SelectedBy: "target blobs",
		Unchanged:  noLoss,
		Grace:      3, // it withdraws its offer
		Settings:   "patches data repository targets:target blobs no-blobs blob-link" + app.PlaceSettings,
		Options:    func() app.Options { return &handoverOptions{} },
		Run:        app.EachWithResult(runHandover),
	}
}

type handoverOptions struct {
	app.Common
	app.BlobOptions
	to, standby     string
	targets         []string
	wait            time.Duration
	cancel, patches bool
}

func (o *handoverOptions) Flags() []cli.Flag {
	return append(o.WithPlace(
		o.DataFlag("the master's `DATA.FS`; its ZEO server must be stopped"),
		o.DirFlag(),
		app.TextFlag(&o.to, "to", "", "the `TARGET` that the standby follows; by default the first --target whose "+
			"standby accepts a handover, else the repository"),
		app.ListFlag(&o.targets, "target", "a `TARGET` of the backups"),
		app.TextFlag(&o.standby, "standby", "",
			"the `HOST`, or HOST:DATA.FS, that takes over, if several standbys accept a handover"),
		app.TimeFlag(&o.wait, "wait", handover.DefaultWait,
			"wait at most `TIME` for the standby, then withdraw the offer"),
		app.BoolFlag(&o.cancel, "cancel", "withdraw an offer that the standby has not accepted yet"),
		patchesFlag(&o.patches), o.DryRunFlag(), o.JSONFlag(), o.VerboseFlag(),
	), o.BlobFlags(&o.Blobs)...)
}

func (o *handoverOptions) Mode() app.Mode { return app.Mode{Plan: o.DryRun || o.cancel} }

func runHandover(ctx context.Context, o *handoverOptions, out *ui.Console) (any, error) {
	if o.cancel && o.DryRun {
		return nil, fault.New(fault.Usage, "handover: --cancel and --dry-run exclude each other")
	}
	st, _, err := node.ReadState(ctx, o.Data)
	if err != nil {
		return nil, err
	}
	dir, err := app.LocalRepository(o.DB.Repository)
	if err != nil {
		return nil, err
	}
	lastBlobs, err := app.LastBlobs(ctx, dir, st)
	if err != nil {
		return nil, err
	}
	blobs, err := o.BlobsIn(o.Blobs, lastBlobs)
	if err != nil {
		return nil, err
	}
	if err := o.DB.RefuseTarget(ctx); err != nil {
		return nil, err
	}
	repo := dir.String()
	log := out.Logger()
	to, err := o.Connect(log)
	if err != nil {
		return nil, err
	}
	places := append(slices.Clone(o.DB.Targets), o.DB.Repository.AsPath())
	to.MayBegin = true
	where, err := o.chosenTarget(repo)
	if err != nil {
		return nil, err
	}
	where = cmp.Or(where, offeredAt(ctx, o.Data, dir, places))
	if where.Name == "" {
		if where, err = accepting(ctx, places, to); err != nil {
			return nil, app.Keeping(err, "nothing was handed over")
		}
	}
	place, err := transport.Open(where.String(), to)
	if err != nil {
		return nil, err
	}
	defer place.Close()
	h := handover.Options{Data: o.Data, Repository: backend.Dir(repo), Place: place, Blobs: blobs,
		PlaceName: where.Name,
		Alone: func(ctx context.Context) (func(), error) {
			release, err := live.StepAside(ctx, dir)
			return release, app.Keeping(err, "nothing was handed over")
		},
		Standby: o.standby, Wait: o.wait, DryRun: o.DryRun, Version: version, Log: log}
	last := round.Options{DB: o.DB, State: st, Connect: to, Console: round.LogOnly(log), Patches: o.patches,
		Backup: incremental.BackupOptions{Blobs: blobs, Version: version}}
	last.DB.Targets = nil
	if !site.IsSamePath(repo, where.Local()) {
		last.DB.Targets = []site.Address{where}
		h.Ship = func(ctx context.Context) error {
			_, err := transport.Ship(ctx, transport.ShipOptions{Repository: backend.Dir(repo),
				Targets: []string{where.String()}, Connect: to, Blobs: blobs.Directory, Log: log,
				Patches: o.patches, RefusePlain: o.RefusePlainText(where)})
			return app.Keeping(err, "nothing was handed over; the repository is unchanged")
		}
	}
	h.BackUp = func(ctx context.Context) (incremental.BackupResult, error) {
		m, err := round.New(ctx, last)
		if err != nil {
			return incremental.BackupResult{}, err
		}
		return m.BackUp(ctx)
	}
	do := handover.Run
	if o.cancel {
		do = handover.Cancel
	}
	res, err := do(ctx, h)
	if err != nil {
		return nil, err
	}
	return res, out.Report(res, func(w io.Writer) {
		o.print(w, res)
		if res.State == handover.Possible {
			ui.PrintNext(w, "", "check that watch is still running on "+res.Successor+": a dry run cannot see that")
		}
	})
}

// chosenTarget returns --to with its key. The bare name of a target, which an offer has, stands for its whole URL.
func (o *handoverOptions) chosenTarget(repo string) (site.Address, error) {
	to := site.Parse(o.to)
	if o.to == "" || site.IsSamePath(repo, to.Local()) {
		return to, nil
	}
	encrypted.Receive(to.Key)
	if o.to == to.Name {
		to = to.Among(o.DB.Targets...)
	}
	chosen, err := o.DB.AsTargets(to)
	return cmp.Or(chosen...), err
}

// offeredAt returns the one of several places at which the last entry of this master offers its role, if any.
// The handover reports what cannot be read.
func offeredAt(ctx context.Context, data string, own backend.Dir, places []site.Address) (none site.Address) {
	m, err := node.OfMaster(ctx, data, repository.ReadLog(own))
	if err != nil || m.Last.Entry == nil || m.Last.Kind != history.Offered {
		return none
	}
	if st, _, _ := node.ReadState(ctx, data); st.Role == node.Promoted && st.Epoch() > m.Epoch() {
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
		place, err := transport.Open(where.String(), to)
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
			r.Epoch, r.LastTID, ui.TimeText(r.LastTime))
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
		r.Data, how, r.Successor, r.Epoch, r.LastTID, ui.TimeText(r.LastTime), r.Position)
	if !r.Promoted {
		fmt.Fprintln(w,
			"the new master has taken over, but has not reported yet that it is ready: run zodbrepl status there")
	}
	if service.Runs(o.Data) {
		fmt.Fprintln(w, "next: do not start ZEO here, and disable it; the service follows the new master")
		if needsRecoveryKey(&o.Common) {
			ui.PrintNext(w, "", keyStep.Map(o.Advisor().Complete).String())
		}
	} else {
		o.printWatchStep(w)
	}
	fmt.Fprintln(w, "clients: point the ZEO clients at the new master, and restart them, also if the address stays "+
		"the same")
}

// printWatchStep prints how a host without the service follows the new master.
func (o *handoverOptions) printWatchStep(w io.Writer) {
	// The state has the target of the offer, to which the new master need not ship.
	a, watch := o.Advisor(), fault.Run("watch", "--data", "DATA.FS", "--from", "REPOSITORY")
	k := a.Known()
	k.From, a.Known = a.Implied().From, func() site.Known { return k }
	fmt.Fprintln(w, "next: do not start ZEO here; disable ZEO and the backups on this host, then follow the new "+
		"master:")
	for _, line := range ui.NextLines(a.Complete(watch).Step().String()) {
		fmt.Fprintln(w, " ", line)
	}
}
