package audit

import (
	"context"
	"path"
	"slices"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/journal"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/health/auditstate"
	"zodbrepl/internal/health/extent"
	"zodbrepl/internal/health/heal"
)

// recheck is what a turn knows about the files that the findings of its copy name.
type recheck struct {
	findings *finding.Record // as they were before the turn
	suspects map[string]bool // the files that the turn judges because of a finding
	last     *survey         // nil: the turn has made none
	journals []repository.Problem
}

// settleSuspects is settle that also judges, and heals, the files that findings name. It reads no other file for them.
func (r *run) settleSuspects(ctx context.Context) (*survey, error) {
	r.suspects = map[string]bool{}
	hasJournal := false
	for _, f := range r.findings.All() {
		if f.Kind != finding.DamagedRepository {
			continue
		}
		for _, name := range f.Extent().Names() {
			r.suspects[name], r.doubts[name] = true, true
			hasJournal = hasJournal || isJournal(name)
		}
	}

	s, err := r.settle(ctx)
	if err == nil && hasJournal {
		err = r.checkJournals(ctx, s)
	}
	return s, err
}

func isJournal(name string) bool { return path.Dir(name) == journal.Dir }

func (r *run) checkJournals(ctx context.Context, s *survey) (err error) {
	if s.Catalog != nil {
		r.journals, err = repository.JournalProblems(ctx, r.Place, s.Past.Head)
	}
	return err
}

// wasPrunedSince reports whether a prune has begun since a survey has listed the log. What that survey misses then
// proves nothing, and must not be put back.
func (r *run) wasPrunedSince(ctx context.Context, s *survey) bool {
	if s.Catalog == nil {
		return false
	}
	now, err := repository.ReadLog(r.Place).Listing(ctx)
	return err == nil && !slices.Equal(now.Pruned, s.Past.Listing.Pruned)
}

// withEntry makes the check of a suspect increment decode it: a command may have found a fault that no hash shows.
func (r *run) withEntry(ctx context.Context, s *survey, f heal.File) heal.File {
	if _, isData := repository.ParseFileName(f.Name); !isData || !r.suspects[f.Name] || f.IsDecoded() {
		return f
	}
	for _, chain := range repository.ByChain(s.Past.Increments) {
		if stamp := repository.StampOf(f.Name); stamp < chain[0].Stamp || stamp > chain[len(chain)-1].Stamp {
			continue
		}
		whole, _, _ := s.Repo.Logged(ctx, chain) // the survey reports the faults
		for _, inc := range whole {
			if inc.File == f.Name {
				return f.WithEntry(inc)
			}
		}
	}
	return f
}

// unloggedSuspects returns the suspects that verify reads, although no recovery point of the log needs them: the blobs
// of stale increments and of the journal.
func (r *run) unloggedSuspects(ctx context.Context, s *survey) (files []heal.File) {
	if len(r.suspects) == 0 || s.Catalog == nil {
		return nil
	}
	incs := slices.Clone(s.Past.Stale)
	if live, err := s.Past.Journal(ctx, r.Place); err == nil { // checkJournals reports damage
		incs = append(incs, live)
	}
	for _, inc := range incs {
		for b, err := range blob.InStore(repository.Blobs(ctx, r.Place, inc)) {
			if f := heal.BlobOf(b); err == nil && r.suspects[f.Name] {
				files = append(files, f)
			}
		}
	}
	return files
}

// damagedFiles returns the files that this turn has found lost or damaged, and has not restored.
func (r *run) damagedFiles() map[string]error {
	damaged := map[string]error{}
	for name, err := range r.verdicts {
		if err != nil {
			damaged[name] = err
		}
	}
	for id := range r.disputed {
		damaged[blob.Store.Path(id.OID, id.TID)] = fault.Gap // the lists show it
	}
	problems := r.journals
	if r.last != nil {
		problems = slices.Concat(problems, r.last.problems)
		for _, was := range r.last.vanished {
			damaged[was.Last.Path()] = fault.Gap
		}
	}
	for _, p := range problems {
		if !p.IsBlocked() && damaged[p.File] == nil {
			damaged[p.File] = p
		}
	}
	return damaged
}

// extentOf returns the extent of the damaged files of this turn.
func (r *run) extentOf(damaged map[string]error) extent.Extent {
	var names []string
	needs := extent.Size
	for name, err := range damaged {
		names = append(names, name)
		needs = max(needs, min(extent.CheckFor(err), r.check()))
	}
	found := extent.Of(needs, names...)
	if r.last != nil && r.last.Catalog == nil {
		return found.Partial()
	}
	return found
}

// check returns what a whole round of this run applies to every file.
func (r *run) check() extent.Check {
	switch {
	case r.depth == auditstate.Present:
		return extent.Size
	case r.isSealed() || r.record.Round.IsPartial:
		return extent.Header
	}
	return extent.Hash
}

// left returns the damage of a finding that this turn has not disproved.
func (r *run) left(f finding.Finding, damaged map[string]error) extent.Extent {
	e := f.Extent()
	if rec := r.record; e.Names() == nil && f.Problem == rec.Reported && !rec.NeedsKey {
		e.Unnamed = min(e.Unnamed, extent.Header) // a round of 1.0 has found it with writer.key
	}
	e = e.Without(func(name string) bool { return damaged[name] == nil && r.isSettled(e, name) })

	round := r.record.Round
	covered := r.check()
	if r.last != nil && r.last.hidesFiles() {
		covered = extent.Size
	}
	if r.IsComplete && !round.HasUnnamed && !f.Found.After(round.Began) && e.Unnamed <= covered {
		e.Unnamed = 0
	}
	return e
}

// isSettled reports whether a file of an extent, in which this turn has found no damage, is known to be good or gone.
func (r *run) isSettled(e extent.Extent, name string) bool {
	_, wasRead := r.verdicts[name]
	inc, isData := repository.ParseFileName(name)
	isDelta := isData && inc.Kind == history.Delta
	isSecret := r.isSealed() && (isDelta || isJournal(name) || isBlob(heal.File{Name: name}))
	switch {
	case r.last == nil || r.last.Catalog == nil:
		return false
	case r.written[name] > 0:
		return true
	case !r.suspects[name]:
		return false
	case e.Needs == extent.Size:
		return true
	case isData && r.last.size(name) == absent: // no entry needs it
		return true
	case isData && e.Needs >= extent.Content:
		return false
	case isJournal(name) && isSecret && e.Needs > extent.Header:
		return r.last.hasReplaced(name)
	case wasRead:
		return !isSecret || e.Needs <= extent.Header
	}
	return !r.last.hidesFiles() // the survey has read it, or no entry needs it
}

// hasReplaced reports whether the log continues after the entry of a journal.
func (s *survey) hasReplaced(journalFile string) bool {
	entry, err := history.ParseName(path.Base(journalFile))
	return err == nil && entry.Compare(s.Past.Head.Name) < 0
}

// hidesFiles reports whether the copy may need files that the survey could not learn of.
func (s *survey) hidesFiles() bool {
	isOfIndex := func(p repository.Problem) bool {
		ext := path.Ext(p.File)
		return isEntry(p.File) || ext == ".blobs" || ext == ".dat"
	}
	return s.Catalog == nil || len(s.vanished) > 0 || slices.ContainsFunc(s.problems, isOfIndex)
}
