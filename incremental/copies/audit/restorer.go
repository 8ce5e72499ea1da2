package audit

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/streams"
)

var errNoCopy = errors.New("no other copy has the file")

// restorer puts back from the donors what a survey and the doubts show to be lost, within the free space.
type restorer struct {
	*scope
	pool  *donorPool
	space *healingSpace

	written   map[string]int // how often each file was restored
	progress  int            // grows with each of those that may help
	firstFile string
	obstacle  error // the first one to healing
	awaited   Copy  // the donor that has kept a vanished chain from being given up
}

func newRestorer(sc *scope, pool *donorPool) *restorer {
	return &restorer{scope: sc, pool: pool, space: newSpace(sc, pool), written: map[string]int{}}
}

// healed returns the number of files that were put back.
func (r *restorer) healed() int { return len(r.written) }

// mayMend reports whether this host fills the copy, and has written the end of its log.
func (r *restorer) mayMend(s *survey) bool { return r.MayWrite && !s.hasOtherEnd }

// mendMarker puts back the marker of a bucket.
func (r *restorer) mendMarker(ctx context.Context) error {
	type marked interface {
		MendMarker(context.Context) (string, error)
	}
	bucket, ok := backend.StorageOf(r.Place).(marked)
	if !ok || !r.MayWrite {
		return nil
	}

	name, err := bucket.MendMarker(ctx)
	if err == nil && name != "" {
		r.restored(name)
	}
	return err
}

func (r *restorer) healer(from backend.Source) *heal.Run {
	o := heal.Options{Place: r.Place, From: from, Spool: string(r.Repository), Unattended: true,
		Restored: func(string) {}, Left: func(error) {}} // the next survey finds what is left
	if r.IsOwn {
		o.Local = r.Repository
	}
	return heal.New(r.Place, o)
}

// restoreFiles reads the needed files in the copy, and puts back those that are lost. It returns the verdicts that it
// has reached, also with an error.
func (r *restorer) restoreFiles(ctx context.Context, s *survey, needed []heal.File) (map[string]error, error) {
	mayWrite := r.mayMend(s)
	if mayWrite {
		if err := r.space.plan(ctx, s, needed); err != nil {
			return nil, err
		}
	}
	type outcome struct{ damage, obstacle error }
	isBare := slices.ContainsFunc(needed, isBlob) && r.hasBareStore(ctx, s)
	judge := func(ctx context.Context, f heal.File) (o outcome) {
		switch o.damage = f.Check(ctx, r.Place); {
		case !heal.IsLost(o.damage):
		case !mayWrite:
			o.obstacle = errNoCopy
		case isBare && isBlob(f):
			o.obstacle = fault.New(nil, "blobs/ is nearly empty, and may be a mount point").
				Remedy("if a file system belongs there, mount it")
		default:
			o.obstacle = r.restore(ctx, f)
		}
		return o
	}
	atOnce := filesAtOnce
	if r.IsOwn { // each takes the lock of the repository
		atOnce = 1
	}
	verdicts := map[string]error{}
	for f, o := range streams.Ahead(ctx, slices.Values(needed), atOnce, judge) {
		switch {
		case ctx.Err() != nil, o.damage != nil && !heal.IsLost(o.damage):
			return verdicts, cmp.Or(ctx.Err(), o.damage)
		case errors.Is(o.obstacle, fault.Busy):
			return verdicts, o.obstacle
		case o.damage != nil && o.obstacle == nil:
			o.damage = nil
			r.restored(f.Name)
		case r.space.putsOff(f, o.obstacle):
		case o.obstacle != errNoCopy:
			r.hinder(o.obstacle)
		}
		verdicts[f.Name] = o.damage
	}
	return verdicts, nil
}

// restore puts a lost file back, and reads it again. Several goroutines may call it at once.
func (r *restorer) restore(ctx context.Context, f heal.File) (obstacle error) {
	sources := r.pool.sources(false)
	if isBlob(f) && r.Blobs != "" {
		sources = append([]backend.Source{heal.BlobDirectory(r.Blobs)}, sources...)
	}
	check := func(src backend.Source) error { return f.Check(ctx, src) }
	for _, src := range sources {
		isThere, err := r.restoreFrom(ctx, src, f, check)
		if !isThere {
			continue
		}
		if err == nil {
			return check(r.Place)
		}
		if obstacle == nil || isShortage(err) { // that donor has the file
			obstacle = err
		}
	}
	for _, c := range r.donors(false) {
		obstacle = cmp.Or(obstacle, c.Err)
	}
	return cmp.Or(obstacle, errNoCopy)
}

// restoreFrom replaces a file by that of a donor, unless the donor has lost it too.
func (r *restorer) restoreFrom(ctx context.Context, src backend.Source, f heal.File,
	check func(backend.Source) error) (isThere bool, _ error) {
	release, err := r.space.claim(ctx, src, f)
	if err != nil {
		return !heal.IsLost(err), err
	}
	defer release()

	err = check(src)
	if r.pool.failed(src, err); err != nil {
		return !heal.IsLost(err), err
	}
	return true, r.healer(src).Replace(ctx, f.Name, check)
}

// unstack replaces the patches that rest on damage which is left: see heal.Run.Unstack.
func (r *restorer) unstack(ctx context.Context, s *survey, verdicts map[string]error) error {
	var lost []string
	for name, damage := range verdicts {
		// No recovery waits for the blob of a base, so it can wait for a donor or for space.
		_, isData := repository.ParseFileName(name)
		_, isPutOff := r.space.putOff[name]
		if damage != nil && (isData || !isPutOff && !r.pool.isAway.Load()) {
			lost = append(lost, name)
		}
	}
	if len(lost)+len(s.problems) == 0 || !r.MayWrite || s.hasOtherEnd || s.Catalog == nil ||
		len(catalog.BasesOf(s.Past)) == 0 {
		return nil
	}
	lock, err := r.lockHealing(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	for _, src := range r.pool.sources(false) {
		h := r.healer(src)
		h.Restored = r.restored
		h.Claim = func(from backend.Source, f heal.File) (func(), error) { return r.space.claim(ctx, from, f) }
		switch err := h.Unstack(ctx, lost); {
		case !isShortage(err):
			r.pool.failed(src, err)
			r.hinder(err)
		case r.space.shortage == nil: // else the base is put off for the same reason
			r.hinder(err)
		}
	}
	return ctx.Err()
}

func isBlob(f heal.File) bool { return strings.HasPrefix(f.Name, "blobs/") }

// hasBareStore reports whether blobs/ exists without the directories of most blobs, unless it is being refilled. New
// blobs may have been written below a mount point, so it need not be empty.
func (r *restorer) hasBareStore(ctx context.Context, s *survey) bool {
	past := r.of.Healings(ctx, r.now)
	if n := len(past) - 1; backend.AbilitiesOf(r.Place).Has(backend.StoresObjects) || r.of.WasEmptied(ctx) ||
		n >= 0 && strings.HasPrefix(past[n].First, "blobs/") && r.now.Sub(past[n].At) < oneIncident {
		return false
	}
	dirs, err := r.Place.List(ctx, "blobs")
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	has, balance := map[string]bool{}, 0
	for _, dir := range dirs {
		has["blobs/"+dir.Name()] = true
	}
	for b := range s.blobs() {
		if balance++; !has[dirOf(heal.BlobOf(b).Name)] {
			balance -= 2
		}
	}
	return balance < 0
}

// restored counts a file. A .dat may be written twice, as its entries come back. A file that needs more stays damaged.
func (r *restorer) restored(name string) {
	if r.written[name]++; r.written[name] <= 2 {
		r.progress++
	}
	r.firstFile = cmp.Or(r.firstFile, name)
}

// hinder notes why something may not have been put back.
func (r *restorer) hinder(err error) {
	if err == nil || r.obstacle != nil {
		return
	}
	repair := fault.Run("repair", "-r", r.Place)
	if r.isSealed() || errors.Is(err, backend.ErrSealed) {
		repair = repair.With("--key", "RECOVERY.KEY")
	}
	next := fault.Stepf("restore it from another copy: %s", repair)
	switch advice := fault.Advice(err); {
	case r.isAlone():
		next = advice
	case errors.Is(err, backend.ErrSealed):
	case errors.Is(err, fs.ErrPermission):
		next = fault.Stepf("with an account that may read the other copies and overwrite files here: %s", repair)
	case advice != fault.Step{}:
		next = fault.Stepf("%s\nthen %s", advice, next)
	}
	r.obstacle = fault.New(nil, "").Because(err).Remedy("%s", next)
}

// oneIncident is the time within which healings are taken to have one cause.
const oneIncident = 12 * time.Hour

const findCause = "find the cause: the disk, a clean-up job, or a lifecycle rule of the bucket"

// reportHealing logs and records the files that this run has put back.
func (r *restorer) reportHealing(ctx context.Context) {
	if r.healed() == 0 {
		return
	}
	r.Log.Warn("lost or damaged files were restored", "repository", r.Place, "files", r.healed(), "file", r.firstFile,
		"next", findCause)
	if r.of.WasEmptied(ctx) { // that has its own warning, and a new disk has had no damage
		return
	}
	h := auditstate.Healing{At: r.now, Files: r.healed(), First: r.firstFile}
	if _, err := r.of.AddHealing(context.WithoutCancel(ctx), h, r.incidentBegan(ctx)); err != nil {
		r.Log.Warn("cannot record that, so check does not notice repeated damage", "err", err)
	}
}

// incidentBegan returns the time from which earlier healings have the same cause as those of this run. A healing that
// was put off takes several days.
func (r *restorer) incidentBegan(ctx context.Context) time.Time {
	began := r.now
	for _, depth := range []auditstate.Depth{auditstate.Present, auditstate.Intact} {
		if since := r.of.Read(ctx, depth).PutOff; !since.IsZero() && since.Before(began) {
			began = since
		}
	}
	return began.Add(-oneIncident)
}
