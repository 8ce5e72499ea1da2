package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/filestorage"
	"zodbrepl/incremental"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/transport/live"
)

// namePause is the time between two checks of a run that waits to name a moment.
const namePause = 100 * time.Millisecond

// checkName refuses a --name that is misspelled, or that another moment has than the last commit. It sets named if
// that commit has the name already.
func (o *backupOptions) checkName(ctx context.Context) error {
	if !o.name.Given || o.named.Name != "" {
		return nil
	}
	name, err := repository.ParseMomentName(o.name.Text)
	if err != nil {
		return err
	}
	if o.live {
		return fault.New(fault.Usage, "--name cannot be used with --live, which runs until it is stopped").
			Keeping("nothing was backed up").
			Remedy("while the live backup runs, use %s", fault.Run("backup", "--name", name))
	}
	repo, err := app.LocalRepository(o.DB.Repository)
	if err != nil {
		return err
	}
	o.named, err = repository.CheckFreeName(ctx, repo, name, func() (filestorage.TID, error) {
		return datafs.LastTID(ctx, o.Data)
	})
	return app.Keeping(err, "nothing was backed up")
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

// giveName gives --name to the moment at the end of a backup, unless that was done. A full backup that was made
// because the chain before it may be bad takes the name over.
func (b *backup) giveName(ctx context.Context, r incremental.BackupResult) error {
	moves := r.Action == "full" && (b.full || b.replaced || r.Unasked) && r.Damage == nil && r.LastTID == b.named.TID
	if !b.name.Given || b.named.Name != "" && !moves {
		return nil
	}
	host, err := nodename.Get(ctx)
	switch {
	case r.Damage != nil: // the run fails with it
		b.base.Log.Warn("no name was given: the backup does not have every commit intact", "moment_name", b.name.Text)
		return nil
	case r.LastTID == 0:
		err = fault.New(nil, "%s has no transaction", b.Data).Remedy("give the name after the first commit")
	case err == nil:
		b.named, err = repository.GiveName(ctx, b.base.Repository, repository.NamedMoment{Name: b.name.Text,
			TID: r.LastTID, Lineage: r.Lineage, Epoch: r.Epoch, Host: host, Created: clock.Now(ctx)})
	}
	if err != nil {
		return fault.New(nil, "cannot give the name %q", b.name.Text).Because(err).Keeping("everything is backed up")
	}
	return nil
}

// patiently calls do. With isPatient it calls it again while another run holds a lock, until --timeout has passed.
func (b *backup) patiently(ctx context.Context, do func() error) (err error) {
	if !b.isPatient {
		return do()
	}
	stopped := clock.Poll(ctx, b.timeout, namePause, func() bool {
		err = do()
		return !errors.Is(err, fault.Busy)
	})
	if errors.Is(err, fault.Busy) {
		err = fault.New(nil, "timed out after %s", b.timeout).Because(err).
			Remedy("run this command again when that run has finished, or give a longer --timeout")
	}
	return cmp.Or(stopped, err)
}

// nameBesideLive names a moment that the running live backup has copied, with every commit made so far. The name makes
// that backup write an increment. A shipment has to wait for it, since it sends no journal.
func (b *backup) nameBesideLive(ctx context.Context) (doc backupDocument, err error) {
	tid, err := datafs.LastTID(ctx, b.Data)
	if err != nil {
		return doc, err
	}
	saved, err := b.awaitLive(ctx, func(s live.Saved) (bool, error) { return s.Covers(ctx, b.Data, tid) })
	if err != nil {
		return doc, app.Keeping(err, "no name was given")
	}
	res := incremental.BackupResult{Action: "none", Lineage: saved.Lineage, Epoch: saved.Epoch,
		Start: saved.Journal.Position, Boundary: repository.Boundary{Boundary: saved.Journal}}
	if f, ok := finding.Open(ctx, "", b.base.Repository).Get(finding.BlobsLeftOut); ok && !b.NoBlobs {
		res.LeftOut = fault.New(fault.Gap, "").Because(f.Err()).Keeping("the transactions are backed up, and named")
	}
	if err := b.giveName(ctx, res); err != nil {
		return doc, err
	}
	doc = backupDocument{BackupResult: res, Name: b.named.Name, NamedTID: b.named.TID, byLive: true}
	if len(b.targets) == 0 {
		return doc, nil
	}
	_, err = b.awaitLive(ctx, func(s live.Saved) (bool, error) {
		return s.Increment.LastTID >= b.named.TID || s.Increment == s.Journal && s.Increment != saved.Increment, nil
	})
	if err != nil {
		return doc, app.Keeping(err, "the name was given; the live backup ships it with its next increment")
	}
	doc.Ship, err = b.shipAll(ctx)
	return doc, err
}

// awaitLive waits until what the live backup has copied is enough.
func (b *backup) awaitLive(ctx context.Context, enough func(live.Saved) (bool, error)) (s live.Saved, err error) {
	ok := false
	stopped := clock.Poll(ctx, b.timeout, namePause, func() bool {
		if s, err = live.ReadSaved(ctx, b.base.Repository, b.Data); err == nil && s.Lineage != "" {
			ok, err = enough(s)
		}
		return ok || err != nil
	})
	if err = cmp.Or(stopped, err); err == nil && !ok {
		err = fault.New(fault.Gap, "timed out after %s: the live backup has not stored the last commit", b.timeout).
			Remedy("if it is writing a full backup, give a longer --timeout\notherwise check it: %s",
				fault.Run("status", "--data", "DATA.FS"))
	}
	return s, err
}
