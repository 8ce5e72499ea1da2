package restore

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/nodename"
)

// DrillOptions say what to recover on trial, and where. The RecoverOptions say how: source, output, moment and blob
// directory are the drill's own.
type DrillOptions struct {
	RecoverOptions
	Place   backend.Place // the repository, which also gets the evidence
	Scratch string        // a directory with free space for Data.fs, and perhaps its blobs
	Python  string        // that also opens the Data.fs, with ZODB; "": none
	// Reserve returns the bytes that must stay free in Scratch. It is called only once Place has responded, so it may
	// read there. nil: none must.
	Reserve func() int64
	// Brief makes it a short trial, which is no evidence and writes nothing to Place: it recovers the newest moment
	// with a sample of its blobs, checks the other blobs by name and size, and does not examine the objects.
	Brief bool
	// AcceptDangling makes the references to missing objects that the drill finds no fault, now and later.
	AcceptDangling bool
	// RecordDamage gets the fault that the drill has found, and reports whether the repository has a finding of it
	// now. nil: it has none.
	RecordDamage func(error) bool
	// CompleteCommand adds the options that select the database to a command in the next step of the evidence. The
	// evidence holds text, which its readers cannot complete. May be nil.
	CompleteCommand func(fault.Command) fault.Command
}

// Drill recovers the newest moment, and a random earlier one, to a scratch directory, and checks what [Recover] does
// not: the structure of the Data.fs, its index, its objects, and that it has the end hash of the log and of each
// standby's status. Then it removes the files, and writes the evidence to the repository.
// Blobs that do not fit in the scratch directory are verified as they are read, and not written.
//
// The error is that of the first fault, as Recover returns it. A drill that could not be made, for instance because
// Data.fs does not fit, proves nothing: then there is no evidence, and the result has no Problem.
func Drill(ctx context.Context, o DrillOptions) (res repository.Drill, err error) {
	started := time.Now()
	o.Source = o.Place
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	d := &drill{DrillOptions: o}
	res = repository.Drill{Repository: o.Place.String(), Moments: []repository.DrilledMoment{}}
	if err := backend.RequireUnsealed(o.Place); err != nil {
		return res, err
	}
	res.Started = clock.Now(ctx).UTC().Truncate(time.Second)
	if res.Host, err = nodename.Get(ctx); err != nil {
		return res, err
	}
	log, err := repository.ReadLog(o.Place).Listing(ctx)
	if err != nil {
		return res, err
	}
	if d.standbys, _, err = repository.ReadStandbyStatuses(ctx, o.Place); err != nil {
		return res, err
	}
	if last, _, _ := repository.ReadDrills(ctx, o.Place); last != nil { // without it, more is reported
		d.dangling = last.Dangling
	}
	prunes := catalog.WatchPrunes(ctx, o.Place)
	err = d.recoverBoth(ctx, &res)
	for errors.Is(err, repository.ErrPruned) || d.first != nil && d.first.Repo.PrunedUnder(ctx, err) ||
		err != nil && prunes.HasHappened(ctx) {
		o.Log.Info("the repository was pruned meanwhile: starting again", "repository", o.Place)
		d.first, res.Moments = nil, res.Moments[:0]
		prunes = catalog.WatchPrunes(ctx, o.Place)
		err = d.recoverBoth(ctx, &res)
	}
	if o.Brief {
		res.OK = err == nil
		return res, err
	}
	isFault := fault.IsUnusable(err) || errors.Is(err, fault.Diverged)
	isRepository := len(log.Entries) > 0 || d.first != nil // and not any directory
	if err != nil && (!isFault || !isRepository || errors.Is(err, fault.LaterFormat)) {
		return res, err
	}
	if res.OK = err == nil; !res.OK {
		res.Problem, res.Next = err.Error(), fault.NextStep(err).Map(d.complete).String()
		res.HasFinding = o.RecordDamage != nil && o.RecordDamage(err)
	}
	res.Seconds, res.Dangling = time.Since(started).Seconds(), d.dangling
	switch werr := repository.WriteDrill(ctx, o.Place, res); {
	case errors.Is(werr, fs.ErrPermission) && backend.AbilitiesOf(o.Place).Has(backend.StoresObjects):
		// Credentials that only read are usual for a bucket, and its past cannot be written.
		o.Log.Warn("the result of the drill is not recorded, so check does not report it", "repository", o.Place,
			"err", werr)
	case werr != nil:
		err = errors.Join(err, fault.New(nil, "the result of the drill could not be recorded").Because(werr))
	}
	return res, err
}

// drill is one run of Drill.
type drill struct {
	DrillOptions
	standbys []repository.StandbyStatus
	first    *catalog.Catalog // as the recovery of the newest moment has read it
	dangling *repository.KnownDangling
	blobs    drilledBlobs
	shuffled []repository.Chain // in the order in which they are asked for the earlier moment
	release  func()             // frees the increments that are kept for it; nil: none is
}

// complete returns a command of the evidence as the operator can type it.
func (d *drill) complete(c fault.Command) fault.Command {
	if d.CompleteCommand != nil {
		if complete := d.CompleteCommand(c); complete != c {
			return complete
		}
	}
	switch {
	case slices.Contains(c.Args(), "-r"):
	case c.Name == "drill":
		return c.With("-r", d.Place)
	case c.Name == "recover": // its output was the scratch directory
		return c.With("-r", d.Place, "-o", "FILE")
	}
	return c
}
