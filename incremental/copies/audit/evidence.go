package audit

import (
	"path"
	"slices"

	"zodbrepl/incremental/copies/auditstate"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/finding/extent"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
)

// extentOf returns the extent of the damaged files of this turn.
func (rp *reporter) extentOf(damaged map[string]error) extent.Extent {
	var names []string
	needs := extent.Size
	for name, err := range damaged {
		names = append(names, name)
		needs = max(needs, min(extent.CheckFor(err), rp.check()))
	}
	found := extent.Of(needs, names...)
	if rp.found.last != nil && rp.found.last.Catalog == nil {
		return found.Partial()
	}
	return found
}

// check returns what a whole round of this run applies to every file.
func (rp *reporter) check() extent.Check {
	switch {
	case rp.depth == auditstate.Present:
		return extent.Size
	case rp.isSealed() || rp.record.Round.IsPartial:
		return extent.Header
	}
	return extent.Hash
}

// left returns the damage of a finding that this turn has not disproved.
func (rp *reporter) left(f finding.Finding, damaged map[string]error) extent.Extent {
	e := f.Extent()
	if rec := rp.record; e.Names() == nil && f.Problem == rec.Reported && !rec.NeedsKey {
		e.Unnamed = min(e.Unnamed, extent.Header) // a round of 1.0 has found it with writer.key
	}
	e = e.Without(func(name string) bool { return damaged[name] == nil && rp.isSettled(e, name) })

	round := rp.record.Round
	covered := rp.check()
	if rp.found.last != nil && rp.found.last.hidesFiles() {
		covered = extent.Size
	}
	if rp.isComplete && !round.HasUnnamed && !f.Found.After(round.Began) && e.Unnamed <= covered {
		e.Unnamed = 0
	}
	return e
}

// isSettled reports whether a file of an extent, in which this turn has found no damage, is known to be good or gone.
func (rp *reporter) isSettled(e extent.Extent, name string) bool {
	_, wasRead := rp.found.verdicts[name]
	inc, isData := repository.ParseFileName(name)
	isDelta := isData && inc.Kind == history.Delta
	isSecret := rp.isSealed() && (isDelta || isJournal(name) || isBlob(heal.File{Name: name}))
	switch {
	case rp.found.last == nil || rp.found.last.Catalog == nil:
		return false
	case rp.found.written[name] > 0:
		return true
	case !rp.found.suspects[name]:
		return false
	case e.Needs == extent.Size:
		return true
	case isData && rp.found.last.size(name) == absent: // no entry needs it
		return true
	case isData && e.Needs >= extent.Content:
		return false
	case isJournal(name) && isSecret && e.Needs > extent.Header:
		return rp.found.last.hasReplaced(name)
	case wasRead:
		return !isSecret || e.Needs <= extent.Header
	}
	return !rp.found.last.hidesFiles() // the survey has read it, or no entry needs it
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
