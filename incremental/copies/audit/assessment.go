package audit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/copies/heal"
	"zodbrepl/incremental/copies/reserve"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
)

// assessment decides what damage is left in a copy, and which step helps. It changes nothing. It
// shares its maps with the examiner and the restorer, so it holds only until they continue: see settler.assess.
type assessment struct {
	*scope
	facts
	conclusion
	spacePlan
	written  map[string]int // by the restorer
	obstacle error          // of the restorer
}

// damage returns what is left, with the step that helps most.
func (a assessment) damage() error {
	if err := a.putOffDamage(); err != nil {
		return err
	}
	first, count := "", 0
	for name, err := range a.verdicts {
		if err != nil && !a.isPutOff(name) {
			first, count = min(cmp.Or(first, name), name), count+1
		}
	}
	cause, where := cmp.Or(a.verdicts[first], a.problem), a.Place.String()
	if cause == nil && len(a.journals) > 0 {
		cause = a.journals[0]
	}
	if cause == nil && len(a.disputed) > 0 {
		id := slices.MinFunc(slices.Collect(maps.Keys(a.disputed)), blob.ID.Compare)
		return fault.New(fault.Corrupt, "%s was backed up twice, with different contents",
			fault.Path(where, blob.Store.Path(id.OID, id.TID))).
			Remedy("open that file in each copy, upload the good one to the site as a new blob, and pack")
	} else if cause == nil {
		return a.vanished
	}
	text, next := fault.Line(cause), cmp.Or(fault.InRepository(cause, where), fault.FromCopy(where))
	if count > 1 {
		text += fmt.Sprintf(" (and %s)", fault.Count(count-1, "more file"))
	}
	switch {
	case a.obstacle != nil:
		text, next = text+"; it was not restored: "+fault.Line(a.obstacle), fault.NextStep(a.obstacle)
	case a.heir != "" && !errors.Is(cause, backend.ErrFrozen):
		key := a.recoveryKey()
		text += fmt.Sprintf("; no other copy can repair that, but the chains from %s on are not affected", a.heir)
		next = fault.Stepf("if you can put the file back into any copy, do so, and run: %s\n"+
			"otherwise remove the backups that depend on a missing file: %s",
			fault.Run("repair", "-r", where).With(key...), heal.GiveUp(where, key...))
	case count == 0 && a.isAlone():
		next = fault.Stepf("for the damaged files and their repair: %s", fault.Run("verify", "-r", where, "--quick"))
	case count > 0 && !errors.Is(cause, backend.ErrFrozen):
		text, next = text+"; no other copy has it", heal.WithoutCopy(where, first)
	}
	kind := fault.Corrupt
	if errors.Is(cause, fault.Gap) {
		kind = fault.Gap
	}
	return backend.Damaged(where, fault.New(kind, "%s", text).Remedy("%s", next))
}

// damagedFiles returns the files that this turn has found lost or damaged, and has not restored.
func (a assessment) damagedFiles() map[string]error {
	damaged := map[string]error{}
	for name, err := range a.verdicts {
		if err != nil {
			damaged[name] = err
		}
	}
	for id := range a.disputed {
		damaged[blob.Store.Path(id.OID, id.TID)] = fault.Gap // the lists show it
	}
	problems := a.journals
	if a.last != nil {
		problems = slices.Concat(problems, a.last.problems)
		for _, was := range a.last.vanished {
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

func (a assessment) isPutOff(name string) bool {
	_, ok := a.putOff[name]
	return ok && a.verdicts[name] != nil
}

// hasOtherProblem reports whether the last survey has a problem that no lost file of an older chain explains.
func (a assessment) hasOtherProblem() bool {
	return a.last == nil || slices.ContainsFunc(a.last.problems, func(p repository.Problem) bool {
		_, isData := repository.ParseFileName(p.File)
		isOfChain := isData || path.Ext(p.File) == ".blobs" || path.Ext(p.File) == ".dat"
		return !isOfChain || a.newest[p.File]
	})
}

// putOffDamage returns the damage of a copy if all of it only waits for space, and nil otherwise.
func (a assessment) putOffDamage() error {
	var names []string
	var total int64
	for name, damage := range a.verdicts {
		if a.isPutOff(name) {
			names, total = append(names, name), total+reserve.Stored(a.putOff[name])
		} else if damage != nil {
			return nil
		}
	}
	if names == nil || a.hasOtherProblem() || a.obstacle != nil || a.vanished != nil || len(a.disputed) > 0 {
		return nil
	}

	where, short, kind := a.Place.String(), *a.shortage, fault.Corrupt
	if short.Where == where { // else the space is for one download at a time
		short.Need += max(total-short.Need, 0)
	}
	next := short.Step()
	if errors.Is(a.verdicts[slices.Min(names)], fault.Gap) {
		kind = fault.Gap
		next = fault.Stepf("%s\nor give up only the backups that depend on a missing file: %s", next,
			heal.GiveUp(where, a.recoveryKey()...))
	}
	return backend.Damaged(where, fault.New(errors.Join(kind, fault.PutOff),
		"%s has lost %s of older backups (%s, the first is %s); their restoration is put off until the "+
			"daily audit finds space", where,
		fault.Count(len(names), "file"), units.Bytes(total), slices.Min(names)).Because(&short).Remedy("%s", next))
}

// findHeir returns the oldest chain of a target that has the whole file in place of its patch, and begins after all
// damage that is left. It returns "" if there is none, or if prune would refuse the log.
func (a assessment) findHeir(s *survey) repository.Stamp {
	var damaged []string
	for name, damage := range a.verdicts {
		if damage != nil {
			damaged = append(damaged, name)
		}
	}
	for _, p := range s.problems {
		damaged = append(damaged, p.File)
	}
	if damaged == nil || a.IsOwn || s.Catalog == nil || len(s.Past.Problems) > 0 {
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
