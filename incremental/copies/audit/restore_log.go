package audit

import (
	"context"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// mendLog puts back entries, names and .dat files.
func (r *restorer) mendLog(ctx context.Context, s *survey) {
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
	for _, src := range r.pool.sources(isSound) {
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
		r.pool.failed(src, err)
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
