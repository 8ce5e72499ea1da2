package recovery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/rollback"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore"
	"zodbrepl/restore/clientcache"
)

// Examine reports whether the output exists, and a server may start on it. An error is the reason why none may. After
// either answer there is nothing to recover. Otherwise the caller runs its hooks, and then IfMissing.
func Examine(ctx context.Context, o Options) (isUsable bool, err error) {
	var noLimit timeout.Limit // a signal ends the wait for a disk
	isMissing, err := timeout.Get(ctx, noLimit, func() (bool, error) { return restore.IsMissing(o.Output) }, nil)
	if isMissing || err != nil { // IfMissing reports the error
		return false, nil
	}
	return timeout.Get(ctx, noLimit, func() (bool, error) { return o.mayStart(ctx) }, nil)
}

// IfMissing recovers a missing or empty output from the copy that has the newest recovery point.
func IfMissing(ctx context.Context, o Options) (restore.RecoverResult, error) {
	res, err := o.recoverIfMissing(ctx)
	if fault.IsDamage(err) && fault.Next(err) != "" { // the step may be an earlier recovery point
		err = fault.New(nil, "").Because(err).
			Remedy("%s\n--if-missing takes no --at: give that option to %s", fault.NextStep(err), fault.Run("recover"))
	}
	return res, err
}

// Skipped returns the result for an output on which a server may start.
func Skipped(o Options) restore.RecoverResult {
	return restore.RecoverResult{Output: o.Output, DryRun: o.DryRun, Skipped: restore.SkippedExists}
}

func (o Options) recoverIfMissing(ctx context.Context) (restore.RecoverResult, error) {
	skipped := Skipped(o)
	if isMissing, err := restore.IsMissing(o.Output); err != nil {
		return skipped, err
	} else if !isMissing { // it is empty, or a hook has mounted it
		if isUsable, err := o.mayStart(ctx); isUsable || err != nil {
			return skipped, err
		}
	}

	r, err := New(ctx, o)
	if err != nil {
		return skipped, err
	}
	r.IfMissing = true
	r.QueueSize = clientcache.QueueSize(site.Absolute(o.Output), o.QueueSize)

	copies, err := o.OpenCopies(ctx)
	if err != nil {
		return skipped, err
	}
	defer copies.Close()
	if err := copies.Err(); err != nil {
		return skipped, err
	}

	all := copies.Sources()
	newest, err := o.chooseSource(ctx, all)
	if newest == nil {
		skipped.Skipped = restore.SkippedNew
		skipped.Repository = all[0].String()
		return skipped, err
	}
	return r.restoreNewest(ctx, newest, all)
}

// chooseSource returns the copy that has the newest recovery point. It returns nil and no error for a new site.
func (o Options) chooseSource(ctx context.Context, all []backend.Source) (backend.Source, error) {
	if err := o.refuseUnmounted(ctx); err != nil {
		return nil, err
	}
	if err := o.refuseNewSite(ctx, all); err != nil {
		return nil, err
	}
	if err := restore.RefuseFormerMaster(ctx, o.Output, all); err != nil {
		return nil, err
	}

	newest, err := restore.SourceFor(ctx, o.Output, all, o.Log)
	if newest == nil && errors.Is(err, fault.Diverged) && !o.DryRun {
		_ = durable.MakeDirs(filepath.Dir(o.Output)) // the suggested recovery needs it, and an image has no mkdir
	}
	return newest, err
}

// restoreNewest recovers from one of all copies, of which the first is the repository. The others replace its damaged
// files.
func (r *Recovery) restoreNewest(ctx context.Context, newest backend.Source, all []backend.Source) (
	restore.RecoverResult, error) {
	isFromTarget := newest.String() != all[0].String()
	if isFromTarget {
		r.Log.Warn("the repository does not have the newest recovery point: using a target", "repository", all[0],
			"target", newest)
	}

	res, err := r.restoreFrom(ctx, newest, catalog.Moment{})
	if catalog.MayHelp(err) && len(all) > 1 {
		isNewest := func(s backend.Source) bool { return s.String() == newest.String() }
		union := catalog.NewUnion(newest.(backend.Place), slices.DeleteFunc(all, isNewest), r.Log)
		res, err = r.restoreFrom(ctx, union, catalog.Moment{})
		for _, damage := range union.Damage() {
			r.options.Copies.RecordDamage(ctx, damage)
		}
	}
	if err != nil || r.DryRun {
		return res, err
	}

	if isFromTarget { // else check takes the repository for emptied
		auditstate.Used{Data: r.Output}.NoteNewHost(ctx, newest.String())
	}
	references.WarnOfMisfit(ctx, r.options.DB, r.Output, r.Log)
	return res, nil
}

// mayStart examines an output that exists.
func (o Options) mayStart(ctx context.Context) (bool, error) {
	blobs := o.Blobs
	if o.NoBlobs || o.SkipMissingBlobs {
		blobs = ""
	}
	o.Log = slog.New(slog.DiscardHandler)
	var copies site.Copies
	defer func() { copies.Close() }()
	isUsable, err := restore.MayStart(ctx, o.Output, blobs, func() (_ []backend.Source, err error) {
		copies, err = o.OpenCopies(ctx)
		return copies.Sources(), cmp.Or(err, copies.Err())
	})
	if !isUsable {
		return false, err
	}

	if last, _ := datafs.LastTID(ctx, o.Output); last == 0 { // MayStart has found no backup
		err = o.refuseNewSite(ctx, nil)
	} else {
		err = o.refuseOutdated(ctx)
	}
	return err == nil, err
}

// refuseOutdated compares the output with the copies that answer soon, unless a person has rolled it back in place.
func (o Options) refuseOutdated(ctx context.Context) error {
	if rollback.ReadPending(ctx, o.Output).IsUnrecorded() {
		return nil
	}
	targets, _ := o.DB.Copies(ctx, site.Target) // a wrong setting does not keep a site down
	copies := append(o.DB.CopiesAt(site.Own, o.DB.Repository), targets...).
		Open(o.Copies.BriefOpener(ctx, nil, o.Log))
	defer copies.Close()

	readable := copies.Sources()
	if err := restore.RefuseFormerMaster(ctx, o.Output, readable); err != nil {
		return err
	}
	return restore.RefuseOutdated(ctx, o.Output, readable)
}

// refuseUnmounted returns an error if the repository's disk is not mounted. It may have the newest backups.
func (o Options) refuseUnmounted(ctx context.Context) error {
	repo := backend.Dir(o.DB.Repository.Local())
	point := auditstate.Used{Data: o.Output}.MissingMount(ctx, repo)
	if repo == "" || point == "" {
		return nil
	}
	return fault.New(fault.Unreachable, "the repository %s was on the mount %s, and nothing is mounted there", repo,
		point).Keeping("nothing was written").
		Remedy("mount it, and start again\nif that disk is lost, recover from a target without --if-missing")
}

// refuseNewSite returns an error if the copies look new, although this host has backed up to the repository.
func (o Options) refuseNewSite(ctx context.Context, copies []backend.Source) error {
	repo := backend.Dir(o.DB.Repository.Local())
	if repo == "" || !(auditstate.Used{Data: o.Output}).Had(ctx, auditstate.OfOwn(repo)) {
		return nil
	}
	for _, c := range copies {
		if content, err := repository.FirstContent(ctx, c); content != "" || err != nil { // SourceFor reports it
			return nil
		}
	}
	return fault.New(fault.Gap, "%s is missing or empty, and so is the repository %s, which has had backups", o.Output,
		repo).Keeping("nothing was written").
		Remedy("mount the repository, and start again\n" +
			"to begin a new, empty site instead, start its server once without this command")
}
