package siterepair

import (
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/integrity/lostobjects"
	"zodbrepl/restore/node"
)

// LostObjects is the part of the result of repair that is about the objects which ZODB cannot load.
type LostObjects struct {
	Lost        []*lostobjects.Object `json:"lost_objects,omitempty"`
	Unconverted int64                 `json:"unconverted_object_count,omitempty"`
	// IsSearched reports that every backup which may have a state of the objects was read.
	IsSearched bool `json:"all_backups_searched,omitempty"`
	// Command stores the whole states again.
	Command string `json:"restore_command,omitempty"`

	// Failures has the copies that could not be searched.
	Failures []lostobjects.Failure `json:"-"`
	// Next is the next step. The error of the repair has it too, unless all objects are accepted.
	Next fault.Step `json:"-"`

	isStandby bool
}

// objectSearch is one examination of the objects of the Data.fs of a repair.
type objectSearch struct {
	Options
	copies site.Copies
	// hasRepaired reports that the run has found other work. Then accepted references alone are not worth a search.
	hasRepaired bool
}

// run lists the lost objects with their newest whole states, and settles the findings about them. The error is
// fault.Corrupt if an object is lost and not accepted.
func (s objectSearch) run(ctx context.Context) (l LostObjects, err error) {
	record := finding.Open(ctx, s.Data, nil)
	state, _, err := node.ReadState(ctx, s.Data)
	if err != nil {
		return l, err
	}
	foreign, foreignErr := s.foreign(ctx)
	if foreignErr != nil && ctx.Err() == nil {
		s.Log.Warn("not all references from the other databases were examined", "err", foreignErr)
	}

	f, closer, err := filestorage.Open(s.Data)
	if err != nil {
		return l, err
	}
	defer closer.Close()
	tell, _, done := s.Progress("objects")
	list, err := lostobjects.Examine(ctx, f, lostobjects.Options{Foreign: foreign, Progress: tell})
	done()
	if list == nil { // the repair of the bytes has reported a damaged structure
		return l, err
	}

	l = LostObjects{Lost: list.Objects, Unconverted: list.Unconverted, isStandby: state.Role == node.Standby}
	s.markAccepted(ctx, list)
	if len(l.Lost) > 0 && !l.isStandby && (!s.hasRepaired || l.HasFault()) {
		l.Failures, err = s.findWhole(ctx, f, list)
		if err != nil {
			return l, err
		}
		l.IsSearched = len(l.Failures) == 0
	}
	if l.IsSearched {
		acceptUnmendable(l.Lost)
	}

	s.warnOfOtherWork(ctx, l)
	s.advise(&l)
	if !s.DryRun {
		s.settle(ctx, record, l)
	}
	return l, l.err(s.Data)
}

// HasFault reports whether an object is lost and not accepted.
func (l LostObjects) HasFault() bool {
	return slices.ContainsFunc(l.Lost, func(o *lostobjects.Object) bool { return !o.IsAccepted })
}

// foreign returns the missing objects to which the other configured databases refer.
func (s objectSearch) foreign(ctx context.Context) (lost []lostobjects.Object, _ error) {
	breaks, err := references.BrokenInto(ctx, s.DB.Site, s.Data, s.DryRun, s.Log)
	for _, b := range breaks {
		problem := objects.Problem{Kind: objects.Missing, OID: b.OID, Class: b.Class, Problem: "is missing",
			Referrer: new(b.Referrer)}
		lost = append(lost, lostobjects.Object{Loss: problem, ReferrerDatabase: b.From})
	}
	return lost, err
}

// markAccepted marks the missing objects that fail no drill.
func (s objectSearch) markAccepted(ctx context.Context, list *lostobjects.List) {
	if list.Dangling.Len() == 0 {
		return
	}

	repo := s.copies[0].Place
	var known *repository.KnownDangling
	if last, _, _ := repository.ReadDrills(ctx, repo); last != nil { // without it, more is reported
		known = last.Dangling
	}
	accepted, _, err := lostobjects.Accept(ctx, repo, known, list.Dangling)
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("it is not known which objects the oldest backup misses too", "err", err)
	}

	for _, object := range list.Objects {
		_, object.IsAccepted = slices.BinarySearch(accepted, object.OID)
	}
}

// acceptUnmendable marks the objects that only other databases refer to, and that no backup has. They fail no verify.
func acceptUnmendable(lost []*lostobjects.Object) {
	for _, object := range lost {
		if object.ReferrerDatabase != "" && object.Whole == 0 {
			object.IsAccepted = true
		}
	}
}

// warnOfOtherWork logs what remains for other commands.
func (s objectSearch) warnOfOtherWork(ctx context.Context, l LostObjects) {
	if l.Unconverted > 0 {
		s.Log.Warn("only Python 2 can read some objects", "objects", l.Unconverted, "next", ConvertStep)
	}
	if l.HasFault() {
		return
	}

	repo := s.copies[0].Place
	if last, _, _ := repository.ReadDrills(ctx, repo); last != nil && !last.OK && !last.HasFinding {
		s.Log.Warn("check reports the failed drill until one succeeds", "next",
			fault.Stepf("after the next backup: %s", fault.Run("drill", "-r", repo)))
	}
}

// findWhole searches the earlier revisions in Data.fs, and then all copies. It returns those that it could not read.
func (s objectSearch) findWhole(ctx context.Context, f *filestorage.File,
	list *lostobjects.List) ([]lostobjects.Failure, error) {
	magic, err := f.Magic()
	if err != nil {
		return nil, err
	}
	search := lostobjects.NewSearch(list.Objects)
	search.IsPython3 = magic == "FS30"

	var hasBlob func(blob.ID) bool
	if s.Blobs != "" {
		tree, err := blob.OpenDirectory(s.Blobs)
		if err != nil {
			return nil, err
		}
		defer tree.Close()
		hasBlob = func(id blob.ID) bool {
			has, err := tree.Has(blob.Blob{ID: id, State: blob.Elsewhere})
			return has || err != nil // the script reports a file that it cannot read
		}
	}
	if err := search.InFile(ctx, f, list.End, hasBlob); err != nil {
		return nil, err
	}

	tell, _, done := s.Progress("backups")
	defer done()
	search.Progress = tell
	for i, c := range s.copies {
		name := site.Absolute(c.String())
		if i == 0 {
			name = ""
		}
		search.InCopy(ctx, c.Place, name)
	}
	return search.Failures(), ctx.Err()
}

// settle records the result as check-fs does, so that prune keeps the chains with the whole states. Accepted
// references raise no finding. Neither does a standby: the findings of the master cover the same objects.
func (s objectSearch) settle(ctx context.Context, record *finding.Record, l LostObjects) {
	var unreadable, missing []*lostobjects.Object
	mayBeRestored := false
	for _, object := range l.Lost {
		switch {
		case object.ReferrerDatabase != "": // verify records those
		case object.Kind == objects.Unreadable:
			unreadable = append(unreadable, object)
		case !object.IsAccepted:
			missing = append(missing, object)
		case object.Whole != 0, !l.IsSearched && !l.isStandby:
			mayBeRestored = true
		}
	}

	settle := func(kind finding.Kind, lost []*lostobjects.Object, what string, mayEnd bool) {
		if len(lost) == 0 && mayEnd {
			record.Settle(ctx, s.Log, kind, finding.Broad, s.Data, nil)
		} else if len(lost) > 0 && !l.isStandby {
			problem := fault.New(fault.Corrupt, "%s has %s; the first: %s", s.Data, what, lost[0].Loss).
				Remedy("%s", LostObjectsStep(fault.Run("repair", "-f", s.Data, "-r", s.copies[0].Place)))
			record.Settle(ctx, s.Log, kind, finding.Broad, s.Data, problem)
		}
	}
	settle(finding.DamagedObjects, unreadable, fault.Count(len(unreadable), "unreadable object"), l.Unconverted == 0)
	settle(finding.DanglingReferences, missing, "references to "+fault.Count(len(missing), "missing object"),
		!mayBeRestored)
}

// err returns the error about the objects that are lost and not accepted.
func (l LostObjects) err(data string) error {
	faults := slices.DeleteFunc(slices.Clone(l.Lost), func(o *lostobjects.Object) bool { return o.IsAccepted })
	if len(faults) == 0 {
		return nil
	}

	count := fault.Count(len(faults), "missing or unreadable object")
	return fault.New(fault.Corrupt, "%s has %s; the first: %s", data, count, faults[0].String()).
		Keeping("no object was stored").
		Remedy("%s", l.Next)
}
