package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/internal/sys/clock"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/text/units"
	"zodbrepl/internal/zodb/salvage"
	"zodbrepl/restore/node"
)

// DrillOptions say what to recover on trial, and where. The RecoverOptions say how: source, output, moment and blob
// directory are the drill's own.
type DrillOptions struct {
	RecoverOptions
	Place   backend.Place // the repository, which also gets the evidence
	Scratch string        // a directory with room for the database and its blobs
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
//
// The error is that of the first fault, as Recover returns it. A drill that could not be made, for instance because
// the scratch directory has no room, proves nothing: then there is no evidence, and the result has no Problem.
func Drill(ctx context.Context, o DrillOptions) (res repository.Drill, err error) {
	started := time.Now()
	o.Source = o.Place
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	d := &drill{DrillOptions: o}
	res = repository.Drill{Repository: o.Place.String(), Moments: []repository.DrilledMoment{}}
	if err := backend.RequireUnsealed(o.Place); err != nil {
		return res, err
	}
	if res.Started, err = clock.Now(); err != nil {
		return res, err
	}
	res.Started = res.Started.UTC().Truncate(time.Second)
	if res.Host, err = nodename.Get(); err != nil {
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
	first    *catalog.Catalog // as it was when the earlier moment was chosen
	dangling *repository.KnownDangling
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

// recoverBoth recovers the newest moment, then an earlier one. That finds the blobs of the first in their directory.
func (d *drill) recoverBoth(ctx context.Context, res *repository.Drill) (err error) {
	if isRepository(d.Source, d.Scratch) {
		return fault.New(fault.Usage, "the scratch directory %s is the repository itself", d.Scratch)
	}
	dir, remove, err := MakeScratch(d.Scratch, "drill")
	if err != nil {
		return failedTrial(Moment{}, err)
	}
	defer func() { err = errors.Join(err, remove()) }()

	for at := (Moment{}); ; {
		m, err := d.recover(ctx, dir, at)
		if at.TID != 0 && salvage.IsDamage(err, d.Source.String()) { // reported when its chain was the newest
			if at = d.earlier(ctx, at.TID); at.TID == 0 {
				return nil
			}
			continue
		}
		if err != nil {
			return failedTrial(at, err)
		}
		res.Moments = append(res.Moments, m)
		if d.Brief {
			return nil
		}
		if at = d.earlier(ctx, m.LastTID); at.TID == 0 || len(res.Moments) == 2 {
			return nil
		}
	}
}

func failedTrial(at Moment, err error) error {
	return fault.New(nil, "trial recovery of %s", at).Because(err).Keeping("the repository is unchanged")
}

// earlier returns the end of a random increment with transactions before tid, and the zero Moment if there is none.
func (d *drill) earlier(ctx context.Context, tid filestorage.TID) Moment {
	isNoEnd := func(inc repository.Increment) bool {
		return inc.Entry == nil || inc.Entry.Data.Transactions == 0 || inc.Entry.Data.LastTID >= tid
	}
	for _, i := range rand.Perm(len(d.first.Chains)) {
		chain := d.first.Chains[i]
		if _, isDamaged := chain.Increments[0].GoodChain(); isDamaged { // reported when it was the newest
			continue
		}
		chain, _ = d.first.Whole(ctx, chain) // the recovery reports the error
		if ends := slices.DeleteFunc(slices.Clone(chain.Increments), isNoEnd); len(ends) > 0 {
			return MomentAt(ends[rand.IntN(len(ends))].Entry.Data.LastTID)
		}
	}
	return Moment{}
}

// recover recovers a moment into a directory, checks the result, and removes all of it but the blobs.
func (d *drill) recover(ctx context.Context, dir string, at Moment) (m repository.DrilledMoment, err error) {
	dataDir, blobDir := filepath.Join(dir, "data"), filepath.Join(dir, "blobs")
	if err := durable.MakeSubdir(dataDir, 0o700); err != nil {
		return m, unusableScratch(dir, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dataDir)) }()
	o := d.RecoverOptions
	o.At, o.Output = at, filepath.Join(dataDir, "Data.fs")
	if o.Blobs.SkipPacked = true; !o.Blobs.None { // that is recorded, and no fault
		o.Blobs.Directory = blobDir
	}

	err = d.hasRoom(ctx, o)
	if errors.Is(err, unix.ENOSPC) && at.TID != 0 && removeTree(blobDir) == nil { // the blobs of the first may take it
		err = d.hasRoom(ctx, o)
	}
	if err != nil {
		return m, err
	}
	start, r := time.Now(), newRecovery(o, d.Scratch)
	r.samplesBlobs = d.Brief
	if err := r.run(ctx); err != nil {
		return m, err
	}
	res := r.res
	m = repository.DrilledMoment{Chain: res.Chain, LastTime: res.LastTime, Transactions: res.Transactions,
		Blobs: res.Blobs, BlobBytes: res.BlobBytes, LackingBlobs: res.LackingBlobs,
		Seconds: time.Since(start).Seconds()}

	// No check reads a blob, so the last recovery's are removed meanwhile. What stays goes with the directory.
	isNewest := at == Moment{}
	var removal sync.WaitGroup
	defer removal.Wait()
	if !isNewest || d.earlier(ctx, res.LastTID).TID == 0 {
		removal.Go(func() { _ = removeTree(blobDir) })
	}
	err = d.check(ctx, r, isNewest, &m)
	return m, err
}

// check checks the result of a recovery, and completes the moment.
func (d *drill) check(ctx context.Context, r *recovery, isNewest bool, m *repository.DrilledMoment) error {
	f, closer, err := filestorage.Open(r.Output)
	if err != nil {
		return err
	}
	defer closer.Close()
	saved := summarizeIndex(f, r.Output+".index") // first, so that only one index is in memory at a time
	report, current, err := f.CheckCurrent(ctx, nil)
	if err != nil {
		return fault.New(nil, "the Data.fs that was backed up is damaged").Because(err).
			Remedy("%s", cmp.Or(fault.NextStep(err), fault.Text("run zodbrepl check-fs on the master")))
	}
	m.Objects = int64(report.Objects)
	if err := saved.check(report); err != nil {
		return err
	}
	if m.Boundary, err = repository.BoundaryOf(f, report.End, report.LastTID); err != nil {
		return err
	}
	if err := d.compare(f, r.increments, m); err != nil || d.Brief {
		return err
	}
	if err := d.examine(ctx, objects.StateOf(f, report.End, current), isNewest, m); err != nil {
		return err
	}
	return d.open(ctx, r.Output, isNewest, m)
}

// hasRoom fails unless the scratch directory has room for a recovery, and a tenth more for the index and what else
// there is, besides the reserve.
func (d *drill) hasRoom(ctx context.Context, o RecoverOptions) error {
	o.DryRun, o.Log = true, nil
	r := newRecovery(o, d.Scratch)
	if err := r.run(ctx); err != nil {
		return err
	}
	d.first = cmp.Or(d.first, r.catalog)

	who, reserve := "the drill", int64(0)
	if d.Reserve != nil {
		reserve = d.Reserve()
	}
	if reserve > 0 {
		who += ", with a reserve of " + units.Bytes(reserve) + " for the site,"
	}
	blobBytes := r.res.BlobBytes
	if d.Brief {
		blobBytes = min(blobBytes, sampleBytes)
	}
	err := durable.RequireSpace(d.Scratch, (r.res.Size+blobBytes)/10*11+reserve, who)
	if errors.Is(err, unix.ENOSPC) {
		return fault.New(nil, "").Because(err).Remedy("give a directory with more free space: --scratch DIR")
	}
	return err
}

// indexSummary is what a drill compares of an index file.
type indexSummary struct {
	objects int
	end     int64
	err     error // of loading it
}

func summarizeIndex(f *filestorage.File, path string) indexSummary {
	index, end, err := f.LoadIndex(path)
	if err != nil {
		return indexSummary{err: err}
	}
	return indexSummary{objects: index.Len(), end: end}
}

// check checks that the recovered index is that of the Data.fs. FileStorage trusts it.
func (s indexSummary) check(report filestorage.FileReport) error {
	if report.Objects == 0 {
		return nil // FileStorage does not use the index of an empty file
	}
	err := s.err
	if err == nil && (s.end != report.End || s.objects != report.Objects) {
		err = fmt.Errorf("it has %d objects up to position %d, but the Data.fs has %d up to position %d", s.objects,
			s.end, report.Objects, report.End)
	}
	if err != nil {
		return fault.New(fault.Corrupt, "the recovered index").Because(err).
			Remedy("report this as a bug in zodbrepl; a server rebuilds the index if the file is removed")
	}
	return nil
}

// compare compares the end of the recovered Data.fs with the entry of the increment that ends there, and the Data.fs
// with what standbys have applied.
func (d *drill) compare(f *filestorage.File, incs []repository.Increment, m *repository.DrilledMoment) error {
	if last := incs[len(incs)-1]; last.Entry != nil && last.End == m.Position {
		if last.Entry.Data.Boundary != m.Boundary.Boundary {
			return fault.New(fault.Corrupt, "the end of the recovered Data.fs does not match the log entry %s",
				last.Entry.Name.Path()).Remedy("%s", fault.Run("verify", "-r", d.Place))
		}
		m.Entry = last.Entry.Ref()
	}
	for _, s := range d.standbys {
		applied := func(inc repository.Increment) bool { return inc.Entry != nil && inc.Entry.Ref() == s.Entry }
		if s.Role != string(node.Standby) || s.Position > m.Position || !slices.ContainsFunc(incs, applied) {
			continue
		}
		holds, err := s.Holds(f)
		if err != nil {
			return err
		}
		if !holds {
			return fault.New(fault.Diverged, "the standby %s:%s differs from the recovered Data.fs before position %d",
				s.Host, s.Data, s.Position).
				Remedy("on that host, compare the standby with the repository: zodbrepl diff %s %s", s.Data, d.Place)
		}
		m.Standbys++
	}
	return nil
}
