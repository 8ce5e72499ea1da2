package repair

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/fault"
)

// RepositoryOptions say which repository to repair, and from where. Place is required, and From or Others.
type RepositoryOptions struct {
	Place backend.Place
	Local backend.Dir // the repository if it is a directory of this host: no backup runs while a file is replaced
	From  backend.Source
	// Others are further copies, which are asked in turn while damage is left. One that cannot be read is passed over.
	Others []backend.Source

	DryRun       bool
	Jobs         int                            // pieces at once; 0: one for each core
	Progress     backend.Progress               // nil: none
	BlobProgress func(done, total, bytes int64) // nil: none
	Log          *slog.Logger                   // nil: discarded
}

// repositoryRepair is one run of Repository.
type repositoryRepair struct {
	o RepositoryOptions
	*heal.Run
	lost    []string // the files that this copy cannot repair
	damaged func(filestorage.OID)
}

// Repository replaces the damaged or missing entries, increments, blob lists, blobs and names of a repository by those
// of another copy, and writes a damaged .dat anew. Then it verifies the repository, which settles its findings. The
// error is of the kind fault.Corrupt if damage is left. It keeps what it replaces in damaged/ of the repository. A
// crash leaves each file as it was, moved there, or repaired, and perhaps a *.tmp.
func Repository(ctx context.Context, o RepositoryOptions) (res Result, err error) {
	if o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler)); o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
	if err := backend.RequireUnsealed(o.Place); err != nil {
		return res, err
	}
	head := repository.ReadLog(o.Place).Sight(ctx, history.Line{}, history.Hint{}).Hint().Head // zero if it is damaged
	if err := repository.RefuseLaterJournals(ctx, o.Place, head.Name); err != nil {
		return res, fault.New(nil, "").Because(err).Keeping("nothing was changed")
	}
	res = Result{Repository: o.Place.String(), DryRun: o.DryRun}
	var ends auditstate.Ends
	if o.Local != "" {
		ends = auditstate.OfOwn(o.Local).Ends(ctx)
	}
	if ends, err = ends.WithNoted(ctx, o.Place); err != nil {
		return Result{}, fault.New(nil, "").Because(err).Keeping("nothing was changed")
	}
	var unread error  // of the first copy, while none was read
	var stopped error // damage that has ended the repair from the last copy that was read
	var runs []*repositoryRepair
	own, isRead := backend.Source(o.Place), false
	for i, from := range append([]backend.Source{o.From}, o.Others...) {
		if o.From = from; from == nil {
			continue
		}
		_, err := o.From.List(ctx, "")
		var endsOfFrom auditstate.Ends
		if err = cmp.Or(backend.RequireUnsealed(o.From), err); err == nil {
			endsOfFrom, err = endsOfFrom.WithNoted(ctx, from)
		}
		if err != nil {
			if unread = cmp.Or(unread, err); i == 0 {
				break
			}
			o.Log.Warn("it is not known whether another copy has the damaged files", "target", from, "err", err)
			continue
		}
		res.Problems, res.left = nil, 0
		recorded := cmp.Or(hints.ReadOwn(ctx, o.Place).Log.Head, hints.OfTarget(ctx, from, o.Place.String()).Log.Head)
		r := &repositoryRepair{o: o, Run: heal.New(own, heal.Options{Place: o.Place, From: from, Local: o.Local,
			Spool: string(o.Local), Recorded: recorded, Ends: ends, EndsOfFrom: endsOfFrom, DryRun: o.DryRun,
			Jobs: o.Jobs, Progress: o.Progress, Restored: res.restored, Left: res.leave}), damaged: res.damaged}
		runs = append(runs, r)
		for _, step := range []func(context.Context) error{r.Entries, r.files, r.Names} {
			if stopped = step(ctx); stopped != nil {
				break
			}
		}
		if own, isRead = r.View(), true; heal.IsLost(stopped) { // the next copy may have that file
			continue
		}
		if stopped != nil || res.left == 0 && (i == len(o.Others) || !hasLostEnds(ctx, own)) {
			break
		}
	}
	if stopped != nil {
		return Result{}, stopped
	}
	if !isRead {
		return Result{}, fault.New(nil, "cannot read the copy from which to repair %s", o.Place).Because(unread).
			Keeping("nothing was changed").Remedy("%s\n%s",
			cmp.Or(fault.Advice(unread), fault.Text("make that copy readable")), fault.FurtherCopy)
	}
	if err := unstack(ctx, runs); err != nil {
		return Result{}, err
	}
	if !o.DryRun || res.FileCount == 0 && res.left == 0 { // only a verification shows that nothing needs a repair
		v := verify.Options{Jobs: o.Jobs, Progress: o.Progress, Log: o.Log}
		if !o.DryRun {
			v.Local, v.Record = o.Local, true
		}
		checked, err := verify.Repository(ctx, o.Place, v)
		if err != nil && (checked.Repository == "" || !heal.IsLost(err)) {
			return Result{}, err
		}
		if err != nil && res.left == 0 {
			res.leave(inNoCopy(err))
		}
		if checked.HasOmissions {
			o.Log.Warn("the repository is incomplete, and repair cannot complete it", "repository", o.Place,
				"next", fault.Stepf("see the warnings of %s", fault.Run("verify", "-r", o.Place)))
		}
	}
	err = res.end()
	return res, err
}

// unstack asks each copy for the whole files of the patches that rest on what the last one has left damaged.
func unstack(ctx context.Context, runs []*repositoryRepair) error {
	last := runs[len(runs)-1]
	if last.DryRun { // only its view has what the others would have repaired
		runs = runs[len(runs)-1:]
	}
	for _, r := range runs {
		if err := r.Unstack(ctx, last.lost); err != nil {
			return err
		}
	}
	return nil
}

// hasLostEnds reports whether entries may be missing that no other entry demands. A copy without them shows no fault.
func hasLostEnds(ctx context.Context, src backend.Source) bool {
	c, err := catalog.Open(ctx, src)
	return err != nil || len(c.LostEnds(ctx)) > 0
}

// inNoCopy returns the error about a file that no known copy has intact.
func inNoCopy(err error) error {
	return fault.New(nil, "").Because(err).Remedy("%s", fault.NextStep(err).AfterRepair())
}

// files repairs all that the entries and the .dat files name.
func (r *repositoryRepair) files(ctx context.Context) error {
	repo, err := repository.Open(ctx, r.View())
	if err != nil {
		return err
	}
	past, err := repo.Past(ctx)
	if err != nil {
		return err
	}
	incs := slices.Concat(past.Increments, repo.ListedOnly(ctx))
	var done, total int64
	for _, inc := range incs {
		total += inc.End - inc.Start
	}
	var listed []repository.Increment // whose blob lists can be read
	for _, inc := range incs {
		isGood, err := r.File(ctx, inc.File, func(src backend.Source) error {
			if inc.Entry == nil {
				return inc.Copy(ctx, src, io.Discard, r.Jobs)
			}
			return inc.VerifyStored(ctx, src)
		})
		if !isGood {
			r.lost = append(r.lost, inc.File)
		}
		if ok := false; err == nil && inc.Entry != nil && inc.Entry.Data.Blobs != nil {
			check := func(src backend.Source) error { return repository.CheckBlobs(ctx, src, inc) }
			if ok, err = r.File(ctx, inc.Entry.Data.Blobs.File, check); ok {
				listed = append(listed, inc)
			} else {
				r.lost = append(r.lost, inc.Entry.Data.Blobs.File)
			}
		}
		if err != nil {
			return err
		}
		done += inc.End - inc.Start
		r.Progress(done, total)
	}
	if err := r.blobs(ctx, listed); err != nil {
		return err
	}
	return r.Dats(ctx, repo, past.Increments)
}

func (r *repositoryRepair) blobs(ctx context.Context, incs []repository.Increment) error {
	check := func(src backend.Source, b blob.Blob) error {
		if b.State != blob.Stored {
			return nil
		}
		return blob.Check(ctx, blob.In(src), b)
	}
	var done, total, bytes int64
	for _, inc := range incs {
		n, _ := inc.BlobCount()
		total += n
	}
	var bad []blob.Blob
	own := func(_ context.Context, b blob.Blob) error { return check(r.View(), b) }
	for b, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, r.View(), incs), blobJobs, own) {
		if err != nil && (!heal.IsLost(err) || b.State != blob.Stored) {
			return err
		} else if err != nil {
			bad = append(bad, b)
		}
		if done, bytes = done+1, bytes+b.Size; r.o.BlobProgress != nil {
			r.o.BlobProgress(done, total, bytes)
		}
	}
	for _, b := range bad {
		r.damaged(b.OID)
		name := blob.Store.Path(b.OID, b.TID)
		isGood, err := r.File(ctx, name, func(src backend.Source) error { return check(src, b) })
		if err != nil {
			return err
		}
		if !isGood {
			r.lost = append(r.lost, name)
		}
	}
	return ctx.Err()
}
