package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// backupAll runs the round of each database.
func backupAll(ctx context.Context, r *app.Request) error {
	if !r.IsForSeveral() {
		return r.ForEach(ctx, backupIn(nil))
	}
	if err := checkNames(ctx, r.Jobs); err != nil {
		return err
	}

	group := &round.Group{BackUpOthers: func(ctx context.Context, except string) { backUpOthers(ctx, r, except) }}
	b := app.NewBatch(r)
	b.Run(ctx, r.Jobs, backupIn(group))
	if database, ok := group.ChooseFull(); ok && ctx.Err() == nil {
		i := slices.IndexFunc(r.Jobs, func(j app.Job) bool { return j.Storage == database })
		b.Run(ctx, r.Jobs[i:i+1], backupIn(group))
	}
	err := b.End(ctx)
	group.Fill(ctx)
	return err
}

// backUpOthers is round.Group.BackUpOthers. It leaves out the jobs with options that apply only once. Each job reports
// its own failure.
func backUpOthers(ctx context.Context, r *app.Request, except string) {
	isSkipped := func(j app.Job) bool {
		o, ok := j.Options.(*backupOptions)
		return !ok || j.Storage == except || o.full || o.deep || o.adopt || o.replaced || o.name.Given
	}
	app.NewBatch(r).Run(ctx, slices.DeleteFunc(slices.Clone(r.Jobs), isSkipped), backupIn(round.Interim()))
}

// backupIn returns the action of a database in a group, which is nil for the only database.
func backupIn(group *round.Group) app.Action {
	return app.ActionOf(func(ctx context.Context, o *backupOptions, out *ui.Console) (any, error) {
		if o.live {
			return nil, asService(ctx, runLive(ctx, o, out, group != nil))
		}
		return runBackup(ctx, o, out, group)
	})
}

func runBackup(ctx context.Context, o *backupOptions, out *ui.Console, group *round.Group) (any, error) {
	master, err := o.master(ctx, out)
	if err != nil {
		return nil, err
	}
	master.Group = group

	res, err := round.RunBackup(ctx, master, func(res round.Result) error {
		return out.Quietly(res, func(w io.Writer) { printBackupAndName(w, res) })
	})
	if res.Action == "" {
		return nil, err
	}
	if err == nil && o.waitFor != 0 {
		err = o.waitForStandbys(ctx, master.Connect, res.LastTID)
	}
	return res, cmp.Or(err, res.LeftOut)
}

// master checks the options, lowers the priority of this process, and returns the options of the round.
func (o *backupOptions) master(ctx context.Context, out *ui.Console) (none round.Options, err error) {
	m, err := roundOptions(&o.Common, out)
	if err != nil {
		return none, err
	}
	if err := o.checkName(ctx); err != nil {
		return none, err
	}
	if err := app.LowerPriority(o.Command, o.nice, out.Logger()); err != nil {
		return none, err
	}
	m.Patches = o.patches
	m.Name = o.checkedName
	m.Timeout = o.timeout
	m.UnknownTargets = o.UnknownTargets
	m.Prunes.Repository = o.prune
	m.IsStartedByTimer = strings.HasPrefix(os.Getenv("TRIGGER_UNIT"), "zodbrepl-backup")

	m.Backup = incremental.BackupOptions{Full: o.full, Deep: o.deep, Adopt: o.adopt, Replaced: o.replaced,
		Codec: o.codec, Effort: codec.Effort{Level: o.level, Jobs: o.Jobs}, Version: version}
	if m.Backup.Policy, err = o.policy(); err != nil {
		return none, err
	}
	if m.State, _, err = node.ReadState(ctx, o.Data); err != nil {
		return none, err
	}
	if m.Backup.Blobs, err = o.blobOptions(ctx, m.State); err != nil {
		return none, err
	}
	return m, node.RequireAddresses(ctx, o.requireAddress)
}

// roundOptions returns the options of the round that backup and ship have in common.
func roundOptions(c *app.Common, out *ui.Console) (none round.Options, _ error) {
	if err := app.CheckTargets(c.DB.Targets); err != nil {
		return none, err
	}
	if _, err := app.LocalRepository(c.DB.Repository); err != nil {
		return none, err
	}
	to, err := c.Connect(out.Logger())
	return round.Options{DB: c.DB, Connect: to, Console: roundConsole{out}, Prunes: dailyPrunes(c, out),
		RefusePlain: c.RefusePlainText(c.DB.Targets...)}, err
}

// blobOptions returns how the blobs are backed up. Their directory is by default that of the last backup.
func (o *backupOptions) blobOptions(ctx context.Context, st node.State) (blobs incremental.BlobOptions, err error) {
	last := st.Blobs
	if o.Blobs == "" && !o.NoBlobs && !o.adopt { // a database that has moved no longer uses that directory
		if last, err = app.LastBlobs(ctx, backend.Dir(o.DB.Repository.Local()), st); err != nil {
			return blobs, err
		}
	}
	blobs, err = o.BlobsIn(o.Blobs, last)
	blobs.Deep = o.deep
	return blobs, err
}

// checkName refuses a --name that cannot be given, and sets checkedName.
func (o *backupOptions) checkName(ctx context.Context) error {
	if !o.name.Given {
		return nil
	}
	if o.live {
		name, err := repository.ParseMomentName(o.name.Text)
		if err != nil {
			return err
		}
		return fault.New(fault.Usage, "--name cannot be used with --live, which runs until it is stopped").
			Keeping("nothing was backed up").
			Remedy("while the live backup runs, use %s", fault.Run("backup", "--name", name))
	}
	if o.checkedName == nil { // the second round of a database continues with the name that the first has given
		o.checkedName = &round.Name{Text: o.name.Text}
	}
	return o.checkedName.Check(ctx, o.DB)
}

// checkNames is checkName for several databases, before the first backup: a name that one of them cannot get must not
// be given in the others. Any other error concerns one database, and is left to its backup.
func checkNames(ctx context.Context, jobs []app.Job) error {
	for _, j := range jobs {
		if j.Unresolved != nil || j.Invalid != nil {
			continue
		}
		if err := j.Options.(*backupOptions).checkName(ctx); errors.Is(err, fault.Usage) {
			return err
		}
	}
	return nil
}

// waitForStandbys waits until enough standbys of the repository and the targets have a transaction.
func (o *backupOptions) waitForStandbys(ctx context.Context, to transport.Options, tid filestorage.TID) error {
	to.MayBegin = true
	copies := o.DB.Written().Open(site.With(to))
	defer copies.Close()
	if err := copies.Err(); err != nil {
		return err
	}
	_, err := transport.Wait(ctx, transport.WaitOptions{TID: tid, Data: o.Data, Standbys: o.waitFor,
		Timeout: o.timeout, Places: copies.Places()})
	return app.Keeping(err, "everything is backed up")
}

func printBackupAndName(w io.Writer, d round.Result) {
	if d.IsByLive {
		plain.Fprintf(w, "the live backup has every commit (position %d, last transaction %s)\n", d.Position,
			d.LastTID)
	} else {
		printBackup(w, d.BackupResult)
	}
	if d.Name != "" {
		plain.Fprintf(w, "named %s (%s): --at %s\n", d.NamedTID, ui.TimeText(d.NamedTID.Time()),
			fault.Quote("name:"+d.Name))
	}
}

func printBackup(w io.Writer, r incremental.BackupResult) {
	if r.Action == "none" {
		plain.Fprintf(w, "nothing was committed since the last backup (position %d, last transaction %s)\n",
			r.Position, r.LastTID)
		return
	}
	if r.Transactions == 0 && r.Action == string(history.Delta) {
		also := "this host and path continue the history now"
		if r.Blobs > 0 {
			also = fmt.Sprintf("%s of earlier transactions, %s", fault.Count(r.Blobs, "blob"),
				units.Bytes(r.BlobBytes))
		}
		plain.Fprintf(w, "nothing was committed since the last backup; %s\n", also)
		return
	}
	plain.Fprintf(w, "%s %s: %s up to %s (%s), %s of Data.fs in %s\n", r.Action, r.File,
		fault.Count(r.Transactions, "transaction"), r.LastTID, ui.TimeText(r.LastTID.Time()),
		units.Bytes(r.Position-r.Start), units.Bytes(r.StoredSize))
	if r.BlobBytes > 0 {
		plain.Fprintf(w, "%s, %s\n", fault.Count(r.Blobs, "blob"), units.Bytes(r.BlobBytes))
	}
	if r.PatchSize > 0 {
		plain.Fprintf(w, "its patch has %s\n", units.Bytes(r.PatchSize))
	}
	if r.OldFile != "" {
		plain.Fprintf(w, "delta %s before it: the transactions committed before the pack, from Data.fs.old\n",
			r.OldFile)
	}
	if r.Reason != "" {
		plain.Fprintf(w, "a full backup, because: %s\n", r.Reason)
	}
}
