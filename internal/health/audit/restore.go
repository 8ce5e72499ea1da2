package audit

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/heal"
	"zodbrepl/internal/repo/catalog"
)

var errNoCopy = errors.New("no other copy has the file")

func (r *run) healer(from backend.Source) *heal.Run {
	o := heal.Options{Place: r.Place, From: from, Spool: string(r.Repository), Unattended: true,
		Restored: func(string) {}, Left: func(error) {}} // the next survey finds what is left
	if r.IsOwn {
		o.Local = r.Repository
	}
	return heal.New(r.Place, o)
}

// restore puts a lost file back, and reads it again. Several goroutines may call it at once.
func (r *run) restore(ctx context.Context, f heal.File) (obstacle error) {
	sources := r.sources(false)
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
func (r *run) restoreFrom(ctx context.Context, src backend.Source, f heal.File,
	check func(backend.Source) error) (isThere bool, _ error) {
	release, err := r.claim(ctx, src, f)
	if err != nil {
		return !heal.IsLost(err), err
	}
	defer release()

	err = check(src)
	if r.failed(src, err); err != nil {
		return !heal.IsLost(err), err
	}
	return true, r.healer(src).Replace(ctx, f.Name, check)
}

// unstack replaces the patches that rest on damage which is left: see heal.Run.Unstack.
func (r *run) unstack(ctx context.Context, s *survey) error {
	var lost []string
	for name, damage := range r.verdicts {
		if _, isData := repository.ParseFileName(name); isData && damage != nil {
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
	for _, src := range r.sources(false) {
		h := r.healer(src)
		h.Restored = r.restored
		h.Claim = func(f heal.File) (func(), error) { return r.claim(ctx, src, f) }
		switch err := h.Unstack(ctx, lost); {
		case !isShortage(err):
			r.failed(src, err)
			r.hinder(err)
		case r.space.shortage == nil: // else the base is put off for the same reason
			r.hinder(err)
		}
	}
	return ctx.Err()
}

// findHeir returns the oldest chain of a target that has the whole file in place of its patch, and begins after all
// damage that is left. It returns "" if there is none, or if prune would refuse the log.
func (r *run) findHeir(s *survey) repository.Stamp {
	var damaged []string
	for name, damage := range r.verdicts {
		if damage != nil {
			damaged = append(damaged, name)
		}
	}
	for _, p := range s.problems {
		damaged = append(damaged, p.File)
	}
	if damaged == nil || r.IsOwn || s.Catalog == nil || len(s.Past.Problems) > 0 {
		return ""
	}
	for _, full := range s.Past.Increments {
		mayNeed := func(name string) bool {
			if isEntry(name) {
				return name >= full.Entry.Name.Path()
			}
			return cmp.Or(repository.StampOf(name), full.Stamp) >= full.Stamp
		}
		if full.Entry.Data.Patch != nil && full.Base() == "" && !slices.ContainsFunc(damaged, mayNeed) {
			return full.Stamp
		}
	}
	return ""
}

// mendLog puts back entries, names and .dat files.
func (r *run) mendLog(ctx context.Context, s *survey) {
	recorded := s.recorded
	if !r.IsOwn && !s.isOtherDisk { // a shipment forgets the lost end of a target
		known, _ := r.of.Reaches(ctx) // the survey reports that
		if n := len(known) - 1; n >= 0 && known[n].Last.Compare(recorded.Name) > 0 &&
			s.size(known[n].Last.Path()) == absent {
			recorded = known[n].Last
		}
	}
	for _, c := range s.changes {
		f := heal.File{Name: c.Path(), Size: -1, SHA256: c.SHA256}
		if s.doubts[f.Name] && c.Guess == "" && heal.IsLost(f.Check(ctx, r.Place)) {
			if err := r.restore(ctx, f); err == nil {
				r.restored(f.Name)
			} else if err != errNoCopy {
				r.hinder(err)
			}
		}
	}
	r.restoreChains(ctx, s)
	entries := s.entriesInDoubt(ctx, r.Place, recorded)
	ends := r.of.Ends(ctx).With(s.noted).Certain()
	for name := range entries {
		if s.size(name.Next().Path()) != absent { // its hash there counts
			delete(ends, name.Path())
		}
	}
	_, noNames := r.Repository.List(ctx, "names")
	isSound := len(s.problems) == 0 && s.Past.Head.Compare(recorded.Name) >= 0
	for _, src := range r.sources(isSound) {
		h := r.healer(src)
		h.Ends = ends
		h.Recorded, h.Restored, h.Examines = recorded, r.restored, func(n history.Name) bool { return entries[n] }
		var err error
		if len(entries) > 0 {
			of := auditstate.Of{Repository: r.Repository, Copy: src.String()}
			if h.EndsOfFrom, err = of.Ends(ctx).WithNoted(ctx, src); err == nil || heal.IsLost(err) {
				err = h.Entries(ctx)
			}
		}
		h.Restored = func(name string) {
			if s.doubts[name] { // one that is only missing may be on its way
				r.restored(name)
			}
		}
		if err == nil && noNames == nil && s.Catalog != nil {
			err = h.Names(ctx)
		}
		r.failed(src, err)
		if r.hinder(err); len(s.problems) == 0 && !r.IsOwn { // the repository has all that was shipped
			break
		}
	}
	r.hinder(r.closeEpochs(ctx, s))
	if s.Catalog == nil || len(s.Others) > 0 { // a .dat is written only from a sound log
		return
	}
	for _, chain := range repository.ByChain(s.Past.Increments) {
		h, stamp, state := r.healer(r.Place), chain[0].Stamp, heal.StateOfDat(ctx, s.Repo, chain)
		isTroubled := slices.Contains(s.troubled, stamp) || state == heal.DatBroken
		if isTroubled || s.doubts[repository.DatName(stamp)] { // else its lines may have been on their way
			h.Restored = r.restored
		}
		if (isTroubled || state != heal.DatFine) && !r.wasPrunedSince(ctx, s) {
			whole, problems, err := s.Repo.Logged(ctx, chain)
			if err == nil && len(problems) == 0 && heal.IsContiguous(whole) {
				err = h.Dats(ctx, s.Repo, whole)
			}
			r.hinder(err)
		}
	}
}

// entriesInDoubt returns the entries around those that may be damaged or missing; none if nothing shows any. A lost
// entry at either end of a chain leaves no problem in the catalog, but files that no entry names.
func (s *survey) entriesInDoubt(ctx context.Context, src backend.Source, recorded history.Ref) map[history.Name]bool {
	isInDoubt := len(s.problems) > 0 || s.Past.Head.Compare(recorded.Name) < 0 ||
		slices.ContainsFunc(s.Repo.Names(), func(name string) bool {
			_, isData := repository.ParseFileName(name)
			return (isData || path.Ext(name) == ".blobs") && !s.Past.Mentions(name) &&
				!catalog.IsArriving(ctx, src, s.Past, name)
		})
	entries, before := map[history.Name]bool{}, history.Name{}
	for _, e := range s.dirs[history.Dir] {
		name, err := history.ParseName(e.Name())
		if err != nil {
			continue
		}
		isDoubted := len(s.doubts) > 0 && s.doubts[name.Path()] || s.Catalog == nil && s.isUnlikeOwn(name.Path())
		if isDoubted || name != before.Next() {
			entries[before], entries[name], entries[name.Next()], entries[name.Next().Next()] = true, true, true, true
		}
		isInDoubt, before = isInDoubt || isDoubted || name.Epoch != before.Epoch && name.Number > 0, name
	}
	if entries[before] = true; !isInDoubt {
		return nil
	}
	return entries
}
