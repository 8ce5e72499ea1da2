package repair

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/incremental/verify"
	"zodbrepl/internal/crashpoint"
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
	RepositoryOptions
	res *Result
	// view is the repository. In a dry run it gives the files of From in place of those that would be replaced.
	view *view
	// unread is the first failure of a read that confirmed has made, and that shows no damage. It ends the repair.
	unread error
}

// Repository replaces the damaged or missing entries, increments, blob lists, blobs and names of a repository by those
// of another copy, and writes a damaged .dat anew. Then it verifies the repository, which settles its findings. The
// error is of the kind fault.Corrupt if damage is left. A crash leaves each file as it was or repaired, and perhaps a
// *.tmp.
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
	var unread error // of the first copy, while none was read
	var own backend.Source = o.Place
	for i, from := range append([]backend.Source{o.From}, o.Others...) {
		if o.From = from; from == nil {
			continue
		}
		_, err := o.From.List(ctx, "")
		if err = cmp.Or(backend.RequireUnsealed(o.From), err); err != nil {
			if unread = cmp.Or(unread, err); i == 0 {
				break
			}
			o.Log.Warn("it is not known whether another copy has the damaged files", "target", from, "err", err)
			continue
		}
		res.Problems, res.left = nil, 0
		r := &repositoryRepair{RepositoryOptions: o, res: &res, view: &view{own, o.From, map[string]bool{}}}
		for _, step := range []func(context.Context) error{r.entries, r.files, r.names} {
			if err := step(ctx); err != nil || r.unread != nil {
				return Result{}, cmp.Or(err, r.unread)
			}
		}
		if own = r.view; res.left == 0 {
			break
		}
	}
	if _, isRead := own.(*view); !isRead {
		return Result{}, fault.New(nil, "cannot read the copy from which to repair %s", o.Place).Because(unread).
			Keeping("nothing was changed").Remedy("%s\n%s",
			cmp.Or(fault.Advice(unread), fault.Text("make that copy readable")), fault.FurtherCopy)
	}
	if !o.DryRun {
		checked, err := verify.Repository(ctx, o.Place,
			verify.Options{Local: o.Local, Jobs: o.Jobs, Progress: o.Progress, Record: true, Log: o.Log})
		if err != nil && (checked.Repository == "" || !isLost(err)) {
			return Result{}, err
		}
		if err != nil && res.left == 0 {
			res.leave(inNoCopy(err))
		}
	}
	err = res.end()
	return res, err
}

// inNoCopy returns the error about a file that no known copy has intact.
func inNoCopy(err error) error {
	return fault.New(nil, "").Because(err).Remedy("%s", fault.NextStep(err).AfterRepair())
}

// isLost reports whether the error of a read shows a damaged or missing file.
func isLost(err error) bool {
	return fault.IsDamage(err) || errors.Is(err, fs.ErrNotExist)
}

// confirmed returns the error of a read, which it repeats if that shows damage. It is for the evidence against a file
// whose replacement no hash vouches for: one wrong read must not destroy it.
func (r *repositoryRepair) confirmed(read func() error) error {
	err := read()
	if isLost(err) {
		err = read()
	}
	if !isLost(err) {
		r.unread = cmp.Or(r.unread, err)
	}
	return err
}

// files repairs all that the entries and the .dat files name.
func (r *repositoryRepair) files(ctx context.Context) error {
	repo, err := repository.Open(ctx, r.view)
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
		_, err := r.file(ctx, inc.File, func(src backend.Source) error {
			if inc.Entry == nil {
				return inc.Copy(ctx, src, io.Discard, r.Jobs)
			}
			return inc.VerifyStored(ctx, src)
		})
		if ok := false; err == nil && inc.Entry != nil && inc.Entry.Data.Blobs != nil {
			check := func(src backend.Source) error { return repository.CheckBlobs(ctx, src, inc) }
			if ok, err = r.file(ctx, inc.Entry.Data.Blobs.File, check); ok {
				listed = append(listed, inc)
			}
		}
		if err != nil {
			return err
		}
		done += inc.End - inc.Start
		r.Progress(done, total)
	}
	if err := r.blobs(ctx, listed); err != nil || !r.isPlainDirectory() {
		return err
	}
	return r.dats(ctx, repo, past.Increments)
}

// isPlainDirectory reports whether the repository has .dat files, and temporary files that can be read.
func (r *repositoryRepair) isPlainDirectory() bool {
	return backend.AbilitiesOf(r.Place)&(backend.StoresObjects|backend.IsEncrypted) == 0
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
	own := func(_ context.Context, b blob.Blob) error { return check(r.view.Source, b) }
	for b, err := range blob.Parallel(ctx, repository.AllBlobs(ctx, r.view, incs), blobJobs, own) {
		if err != nil && (!isLost(err) || b.State != blob.Stored) {
			return err
		} else if err != nil {
			bad = append(bad, b)
		}
		if done, bytes = done+1, bytes+b.Size; r.BlobProgress != nil {
			r.BlobProgress(done, total, bytes)
		}
	}
	for _, b := range bad {
		_, err := r.file(ctx, blob.Store.Path(b.OID, b.TID), func(src backend.Source) error { return check(src, b) })
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// dats writes the .dat of a chain from its entries, if it is missing, cannot be read, or contradicts them.
func (r *repositoryRepair) dats(ctx context.Context, repo *repository.Repository, incs []repository.Increment) error {
	for _, chain := range repository.ByChain(incs) {
		full, want := chain[0], repository.Dat{}
		for _, inc := range chain {
			if !inc.Empty() {
				want = append(want, inc.DatLine())
			}
		}
		var lines repository.Dat
		err := r.confirmed(func() (err error) {
			if lines, _, err = repo.Dat(ctx, full.Stamp); err != nil {
				repo.ForgetDat(full.Stamp)
			}
			return err
		})
		if err != nil && !isLost(err) {
			return err
		}
		n := min(len(lines), len(want)) // a run may be between an entry and its line, in either order
		if full.Start != 0 || n > 0 && slices.Equal(lines[:n], want[:n]) ||
			err == nil && n == 0 && full.Family() != codec.RepozoFamily {
			continue
		}
		for _, l := range lines { // only they have the hashes of what repozo has added
			if last := want[len(want)-1]; l.Start == last.End && l.File > last.File {
				want = append(want, l)
			}
		}
		name := repository.DatName(full.Stamp)
		if err := r.write(ctx, name, want.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// file replaces a file that fails its check, if that of From passes it. ok: the file is good now.
func (r *repositoryRepair) file(ctx context.Context, name string, check func(backend.Source) error) (ok bool,
	err error) {
	damage := check(r.view.Source)
	if damage == nil || !isLost(damage) || ctx.Err() != nil {
		return damage == nil, cmp.Or(ctx.Err(), damage)
	}
	if err = check(r.From); isLost(err) {
		r.leaveFile(name, damage, err)
		return false, nil
	}
	if err == nil && !r.DryRun {
		err = r.locked(ctx, func() error { return r.copy(ctx, name, check) })
	}
	if err == nil {
		r.replaced(ctx, name)
	}
	return err == nil, err
}

func (r *repositoryRepair) leaveFile(name string, damage, other error) {
	anew := fault.Stepf("make a new full backup on the master, unless there is a later one: %s\n"+
		"verify and repair report the file until prune has removed its chain", fault.Run("backup", "--full"))
	if strings.HasPrefix(name, "blobs/") { // a full backup copies no blob that the repository has
		anew = fault.Stepf("copy it again from the master's blob directory: %s",
			fault.Run("backup", "--deep", "--blobs", "DIR"))
	}
	r.res.leave(fault.New(nil, "%s; and in the other copy: %s", repository.Problem{File: name, Err: damage}, other).
		Remedy("%s\notherwise %s", fault.FurtherCopy, anew))
}

func (r *repositoryRepair) replaced(ctx context.Context, name string) {
	r.view.replaced[name] = r.DryRun
	r.res.restored(name)
	crashpoint.At(ctx, "file replaced")
}

// write replaces a small file.
func (r *repositoryRepair) write(ctx context.Context, name string, content []byte) error {
	if r.unread != nil {
		return r.unread
	}
	if !r.DryRun {
		if err := r.locked(ctx, func() error { return backend.WriteFile(ctx, r.Place, name, content) }); err != nil {
			return err
		}
	}
	r.replaced(ctx, name)
	return nil
}

// locked keeps backups and prunes away, which would remove the temporary file.
func (r *repositoryRepair) locked(ctx context.Context, do func() error) error {
	if r.Local == "" {
		return do()
	}
	lock, err := repository.AwaitLock(ctx, r.Local)
	if err != nil {
		return err
	}
	defer lock.Close()
	lock.Announce()
	return do()
}
