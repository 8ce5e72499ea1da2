package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Search finds the object of a request, and says in the answer what it has found. It decides whether a file has the
// object. Which file comes next is up to the timeline.
type Search struct {
	Request
	// Answer gets what was found, and the problems.
	Answer *Answer
	// Name is the path or the oid of the request, as it was read.
	Name *graph.Name
	// GoesOn: without IsExact, the earlier chains are searched too.
	GoesOn bool
	// NotesNamesakes: the answer says which other objects the name means.
	NotesNamesakes bool
	// AcceptsRemoved: with IsExact, an object that was removed before the moment is found too.
	AcceptsRemoved bool
	// acceptsDamage: the object of an oid need not be readable, or exist.
	acceptsDamage bool
	// removedIn, unless it is 0, selects the object within the name that this transaction has removed.
	removedIn filestorage.TID
	// isOfPeriod: the answer is about all states, and not about one.
	isOfPeriod bool
	// skipsData: the search reads only the backups.
	skipsData bool
	// beforeFirst gets the first file before the object is looked for, and may end the search with an error.
	beforeFirst func(context.Context, *timeline.File) error
	maxExpanded int64

	missed  *graph.Found // the object before its removal, if the exact moment does not have it
	read    []string     // the files that did not have it
	isFound bool         // a file has had it
	doubt   error        // of Data.fs
	// reached is the pack time of the last file that was searched to its end; 0: there is no such file.
	reached filestorage.TID
}

// skipsOverlaps is a variable for tests, which compare a search with one that reads each chain.
var skipsOverlaps = true

// NewSearch returns a search that reports to an answer.
func NewSearch(r Request, a *Answer) *Search {
	s := &Search{Request: r, Answer: a, Name: graph.NewName(r.Path, r.OID), maxExpanded: maxExpanded}
	a.needsAllLogins = r.User != ""
	s.Needs = &catalog.SearchNeeds{SkipsOverlaps: skipsOverlaps}
	_, s.GoesOn = graph.ParseUID(r.Path) // unlike a path, a UID that a file does not have is rarely mistyped
	told := 0
	s.Tell = func(line string) { // after a typing error, each chain is read in vain
		if !s.isFound && len(s.read) > told {
			hint := ""
			if told == 0 {
				hint = s.Name.Path.Hint()
			}
			told = len(s.read)
			r.Tell(fmt.Sprintf("%s does not have %s%s", s.read[len(s.read)-1], s.Name, hint))
		}
		r.Tell(line)
	}
	return s
}

// OriginOf returns the Data.fs or the chain of a file.
func (s *Search) OriginOf(f *timeline.File) Origin {
	if f.Chain == "" {
		return Origin{Data: s.Data}
	}
	return Origin{Repository: f.Repository.String(), Chain: f.Chain}
}

// IsFound reports whether a file has had the object.
func (s *Search) IsFound() bool { return s.isFound }

// Once calls use with the object. An interruption is an error: there is no answer then.
func (s *Search) Once(ctx context.Context, use func(*timeline.File, *graph.Found) error) error {
	s.Needs.IsForOneFile = s.IsExact || !s.GoesOn
	err := s.run(ctx, func(f *timeline.File, found *graph.Found) (more bool, _ error) {
		if found == nil {
			return true, nil
		}
		s.noteMove(ctx, found)
		return false, use(f, found)
	})
	return cmp.Or(err, ctx.Err())
}

// EachFile calls use with each file up to the one that has the object, and then while use returns true. found is nil
// for all other files. An error after the object was found is a problem of the answer, and so is the end of ctx: use
// must keep what it has gathered when it fails.
//
// use gets each state of the database, but not each chain: one is skipped if other files have all its states.
func (s *Search) EachFile(ctx context.Context, use func(f *timeline.File, found *graph.Found) (bool, error)) error {
	s.isOfPeriod = true
	err := s.run(ctx, use)
	if !s.isFound {
		return err
	}

	if !errors.Is(err, catalog.ErrMomentMissing) { // else no backup is older than Data.fs
		s.Answer.AddProblem("", err)
	}
	if ctx.Err() != nil {
		s.Answer.interrupt(s.reached)
	}
	return nil
}

// run is EachFile, but returns any error.
func (s *Search) run(ctx context.Context, use func(*timeline.File, *graph.Found) (bool, error)) error {
	s.Needs.AcceptsAnyCopy = s.GoesOn && !s.IsExact
	source := s.Source
	if s.skipsData {
		source.Data = ""
	}

	err := source.Each(ctx, func(f *timeline.File) (more bool, err error) {
		defer s.Answer.SkipLogins()
		if s.Allow != nil {
			s.Allow(bytesOfObject * int64(f.Slots()))
		}

		found, err := s.enter(ctx, f)
		if err != nil || !s.isFound && (s.IsExact || !s.GoesOn) {
			return false, err
		}

		more, err = use(f, found)
		if more && err == nil && s.isFound {
			err = s.noteReached(ctx, f)
		}
		return more || !s.isFound, err
	})
	if !s.isFound {
		return cmp.Or(ctx.Err(), s.failure(err))
	}

	s.Answer.AddProblem("", s.doubt)
	if s.Others == nil {
		return err
	}
	for _, unsearched := range s.Others.Unsearched() {
		if s.needsAllCopies() {
			s.Answer.AddProblem("", unsearched)
		} else {
			s.Answer.Warn("%v", unsearched)
		}
	}
	return err
}

// needsAllCopies reports whether a copy that was not searched may change the answer. It has no later state of an
// object that was found at its moment, or just before the transaction that removed it.
func (s *Search) needsAllCopies() bool {
	isLastState := s.IsExact || s.Answer.Removal != nil && s.Answer.Removal.TID != 0
	return s.isOfPeriod || !isLastState
}

// enter prepares a file for a question. It returns the object if this is the first file that has it.
func (s *Search) enter(ctx context.Context, f *timeline.File) (found *graph.Found, err error) {
	f.MaxExpanded = s.maxExpanded
	s.doubt = cmp.Or(s.doubt, f.Altered, f.Doubt)
	s.Answer.UseLoginsOf(ctx, f.View)

	isFirst := !s.isFound && s.read == nil
	if isFirst && f.Chain != "" {
		s.Repository = f.Repository // another copy may have taken its place
	}
	if isFirst && s.beforeFirst != nil {
		err = s.beforeFirst(ctx, f)
	}
	if !s.isFound && err == nil {
		found, err = s.FindIn(ctx, f)
	}

	if f.Damage != nil && s.isFound {
		s.Answer.AddProblem("", fault.New(fault.Corrupt, "%s may have damaged records: %v", f.Scan.Name(), f.Damage).
			Remedy("choose an earlier chain with --at: %s", fault.Run("list", "-r", f.Repository)))
	}
	return found, err
}

// failure returns the error of a search that has ended without the object. err is that of its last file, or nil.
func (s *Search) failure(err error) error {
	switch {
	case err == nil, s.read != nil && errors.Is(err, catalog.ErrMomentMissing): // no backup is older than Data.fs
		return s.NotFound()
	case s.read != nil:
		return fault.New(nil, "%s does not have %s%s; the search has failed", s.read[0], s.Name,
			s.Name.Path.Hint()).Because(err)
	}
	return err
}

// noteReached records that a file was searched to its end.
func (s *Search) noteReached(ctx context.Context, f *timeline.File) error {
	s.Needs.Since = s.Since
	if errors.Is(s.Answer.worst, fault.Corrupt) { // another chain may have intact what this file has damaged
		s.Needs.SkipsOverlaps = false
	}

	packedTo, err := f.PackedTo(ctx, 0)
	if packedTo != 0 {
		s.reached = min(packedTo, cmp.Or(s.reached, packedTo))
	}
	return err
}

// FindIn returns the object if the file has it, and describes it in the answer.
func (s *Search) FindIn(ctx context.Context, f *timeline.File) (*graph.Found, error) {
	locate := s.newest
	if s.removedIn != 0 {
		locate = s.removedByLast
	}
	found, err := locate(ctx, f)
	if oid := s.Name.OID; found == nil && s.acceptsDamage && oid != nil {
		found, err = &graph.Found{Location: graph.Location{Step: graph.Step{OID: *oid}}, View: f.View}, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	if found == nil || found.Removal != nil && s.IsExact && s.removedIn == 0 && !s.AcceptsRemoved {
		s.missed, s.read = found, append(s.read, f.Scan.Name())
		return nil, nil
	}
	last, _, err := found.View.Last()
	if err != nil {
		return nil, err
	}
	a := s.Answer
	a.Origin, a.Path, a.OID, a.LastTID, a.LastTime = s.OriginOf(f), found.Path, found.OID, last.TID, last.TID.Time()
	if s.isFound = true; found.Removal != nil && s.Name.IsBlobFile() {
		a.Warn("%s has replaced this file of the blob", TIDText(found.Removal.TID))
	} else if found.Removal != nil {
		a.Removal = new(a.ChangeOf(*found.Removal))
	} else if s.read != nil {
		a.Removal = &Change{}
	}
	if s.Name.Note != "" {
		a.Warn("%s", s.Name.Note)
	}
	if s.NotesNamesakes {
		s.noteNamesakes(ctx, f, found)
	}
	if s.At.Named && last.TID != s.At.TID && s.removedIn == 0 {
		a.Warn("no transaction has the tid %s: this is the state after the last earlier one", s.At.TID)
	}
	return found, nil
}

// MakeMap makes a map whose unreadable objects are problems of the answer.
func (s *Search) MakeMap(ctx context.Context, v graph.View, o graph.MapOptions) (*graph.Map, error) {
	var oids []filestorage.OID
	var errs []error
	o.Progress, o.Unread = s.Count, func(oid filestorage.OID, err error) {
		if len(oids) < MaxListed {
			oids, errs = append(oids, oid), append(errs, err)
		}
	}
	m, err := v.Map(ctx, o)
	for i := 0; i < len(oids) && err == nil; i++ {
		path, _ := m.Path(ctx, m.Slot(oids[i])) // the error has the oid
		s.Answer.AddProblem(path, errs[i])
	}
	return m, err
}

// WithPath returns an item that was found by its oid as if it was found by its path, and any other object as it is.
func (s *Search) WithPath(ctx context.Context, found *graph.Found) *graph.Found {
	if found.Path != "" {
		return found
	}
	m, err := found.View.Map(ctx, graph.MapOptions{NoParts: true, Progress: s.Count})
	if err != nil {
		return found
	}
	path, _ := m.Path(ctx, m.Slot(found.OID))
	if at, _ := found.View.Locate(ctx, graph.NewPath(path)); at != nil && at.OID == found.OID {
		s.Name.SetPath(path)
		s.Answer.Path, at.Removal = path, found.Removal
		return at
	}
	return found
}
