package siterepair

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/damaged"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/repair"
)

// Options describe one repair.
type Options struct {
	DB site.Database
	// Data is the Data.fs to repair; "": only the repository is repaired. Blobs is its blob directory, or "".
	Data, Blobs string
	// Repository and From are those of DB as the command has them, for messages. From is "" if none is given.
	Repository, From string
	// IsDataTyped, IsRepositoryTyped and IsKeyTyped: the command line has that option.
	IsDataTyped, IsRepositoryTyped, IsKeyTyped bool

	DryRun bool
	Jobs   int // 0: one for each core

	Open site.Opener // opens a copy; required
	// Complete adds to a suggested command the options that select the database; nil: none is added.
	Complete func(fault.Command) fault.Command

	Log *slog.Logger
	// Progress is called before each long step, and returns the functions that follow it; nil: nothing is shown.
	Progress func(step string) (data backend.Progress, blobs func(done, total, bytes int64), end func())
	// PathProgress follows the search for the paths of damaged objects; nil: there is no search.
	PathProgress damaged.Progress
}

// Result is the outcome of a repair, as repair prints it in JSON.
type Result struct {
	repair.Result
	LostObjects
	Places []browse.Place `json:"damaged_objects,omitempty"`

	// DataPath is Options.Data, made absolute if its repair was tried. It is "" if the options were refused.
	DataPath string `json:"-"`
}

// Run repairs a database. The Result is valid also with an error; its Repository is "" if no repair could begin.
func Run(ctx context.Context, o Options) (Result, error) {
	o = o.withDefaults()
	if o.DB.From.Is(o.DB.Repository) {
		return Result{}, fault.New(fault.Usage, "repair: --from %s is the repository itself", o.From)
	}
	copies := o.openCopies(ctx)
	defer copies.Close()
	if err := copies.Err(); err != nil {
		return Result{}, o.explainOpen(err)
	}

	files, err := repairFiles(ctx, o, copies.Places())
	o.Data = files.data
	if errors.Is(err, fault.Corrupt) {
		err = o.adviseKeys(err, copies.Places())
	}
	res := Result{Result: files.Result, DataPath: files.data}
	if res.Repository == "" {
		return res, err
	}

	var affected damaged.Objects
	affected.AddReported(res.Found, o.Data, err)
	for _, oid := range files.OIDs {
		affected.Add(oid)
	}

	if files.hasFinalBytes && ctx.Err() == nil {
		search := objectSearch{Options: o, copies: copies, hasRepaired: res.Bytes+res.FileCount > 0}
		lost, failed := search.run(ctx)
		res.addLost(lost, failed)
		err = withLostObjects(err, failed)
	}
	for _, object := range res.Lost {
		if !object.IsAccepted {
			affected.Add(object.OID)
		}
	}

	res.Places = affected.Places(ctx, o.PathProgress, o.Data, copies[0].Place)
	return res, err
}

func (o Options) withDefaults() Options {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Complete == nil {
		o.Complete = func(c fault.Command) fault.Command { return c }
	}
	if o.Progress == nil {
		o.Progress = func(string) (backend.Progress, func(done, total, bytes int64), func()) {
			return nil, nil, func() {}
		}
	}
	return o
}

// openCopies opens the repository, From and the other copies. None is connected to before it is needed.
func (o Options) openCopies(ctx context.Context) site.Copies {
	open := func(a site.Address) (backend.Place, error) {
		place, err := o.Open(a)
		if err != nil || a != o.DB.Repository && a != o.DB.From {
			return place, err // a target that writer.key seals still has the blob lists
		}
		if err := backend.RequireUnsealed(place); err != nil {
			place.Close()
			return nil, err
		}
		return place, nil
	}
	others := o.DB.Fallbacks(ctx, app.ShortPatience).Besides(o.DB.From)
	return append(o.DB.CopiesAt(site.Own, o.DB.Repository, o.DB.From), others...).Open(open)
}

// explainOpen adds a next step to the error of a copy that may have got the key of the other one.
func (o Options) explainOpen(err error) error {
	if !errors.Is(err, fault.Usage) || o.DB.Repository.Key == "" || o.DB.From.Key == "" || !o.IsKeyTyped {
		return err
	}
	return fault.New(nil, "").Because(err).Remedy("%s\n--key applies to both copies; if only one is encrypted, "+
		"put the key into its URL instead: file:///PATH?key=/PATH/recovery.key", fault.Advice(err))
}

// adviseKeys warns of the encrypted targets that could not help with some damage, and adds the step that reads them.
func (o Options) adviseKeys(damage error, places []backend.Place) error {
	next := fault.NextStep(damage)
	for _, p := range places {
		if sealed := backend.RequireUnsealed(p); sealed != nil {
			o.Log.Warn("an encrypted target was not used", "target", p, "err", sealed, "next",
				"give the path of recovery.key with --key")
			next = fault.Stepf("to read that target too: %s\n%s", o.withRecoveryKey(p),
				cmp.Or(fault.Advice(damage), fault.Stepf("%s", fault.FurtherCopy)))
		}
	}
	return fault.New(nil, "").Because(damage).Remedy("%s", next)
}

// withRecoveryKey returns the same repair from an encrypted target, with the key that decrypts everything.
func (o Options) withRecoveryKey(target backend.Source) fault.Command {
	again := fault.Run("repair", "-r", o.Repository, "--from", target)
	if o.Data != "" {
		again = again.With("-f", o.Data)
	}
	if o.Data != "" && o.Blobs != "" {
		again = again.With("--blobs", site.Absolute(o.Blobs))
	}
	return again.With("--key", "RECOVERY.KEY")
}

// addLost adds the result of the examination of the objects.
func (r *Result) addLost(lost LostObjects, failed error) {
	r.LostObjects = lost
	r.OK = r.OK && failed == nil
	if failed != nil && lost.Lost == nil {
		r.Problems = append(r.Problems, failed.Error())
	}
}

// withLostObjects returns the error of a repair with the next step of the error about its objects. Each may be nil.
func withLostObjects(err, lost error) error {
	if err == nil || !errors.Is(lost, fault.Corrupt) {
		return cmp.Or(err, lost)
	}
	return fault.New(nil, "").Because(err).Remedy("%s\n%s", fault.Advice(err), fault.NextStep(lost))
}
