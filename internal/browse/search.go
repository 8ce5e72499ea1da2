package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/repo/catalog"
	"zodbrepl/restore"
)

// search finds the object of a request, and says in the answer what it has found.
type search struct {
	Request
	answer *Answer
	name   *graph.Name
	// goesOn: without IsExact, the earlier chains are searched too.
	goesOn bool
	// notesNamesakes: the answer says which other objects the name means.
	notesNamesakes bool
	// acceptsDamage: the object of an oid need not be readable, or exist.
	acceptsDamage bool
	missed        *graph.Found // the object before its removal, if the exact moment does not have it
	read          []string     // the files that did not have it
	isFound       bool
	doubt         error // of Data.fs
	// reached is the pack time of the last file that was searched to its end; 0: there is no such file.
	reached filestorage.TID
}

func newSearch(r Request, a *Answer) *search {
	s := &search{Request: r, answer: a, name: graph.NewName(r.Path, r.OID)}
	told := 0
	s.Tell = func(line string) { // after a typing error, each chain is read in vain
		if !s.isFound && len(s.read) > told {
			told = len(s.read)
			r.Tell(fmt.Sprintf("%s does not have %s%s", s.read[len(s.read)-1], s.name, s.name.Path.Hint()))
		}
		r.Tell(line)
	}
	return s
}

func (s *search) origin(f *timeline.File) Origin {
	if f.Chain == "" {
		return Origin{Data: s.Data}
	}
	return Origin{Repository: f.Repository.String(), Chain: f.Chain}
}

// once calls use with the object. An interruption is an error: there is no answer then.
func (s *search) once(ctx context.Context, use func(*timeline.File, *graph.Found) error) error {
	var failed error
	err := s.each(ctx, func(f *timeline.File, found *graph.Found) (more bool, _ error) {
		if found != nil {
			failed = use(f, found)
		}
		return false, nil
	})
	return cmp.Or(failed, err, ctx.Err())
}

// each calls use with each file up to the one that has the object, and then while use returns true. found is nil for
// all other files. An error after the object was found is a problem of the answer, and so is the end of ctx: use must
// keep what it has gathered when it fails.
func (s *search) each(ctx context.Context, use func(f *timeline.File, found *graph.Found) (bool, error)) error {
	err := s.Each(ctx, func(f *timeline.File) (more bool, err error) {
		f.MaxExpanded, s.doubt = maxExpanded, cmp.Or(s.doubt, f.Altered, f.Doubt)
		s.answer.useLoginsOf(ctx, f.View)
		defer func() { s.answer.logins = loginSearch{} }()

		var found *graph.Found
		if !s.isFound {
			if found, err = s.find(ctx, f); err != nil || found == nil && (s.IsExact || !s.goesOn) {
				return false, err
			}
		}
		if f.Damage != nil && s.isFound {
			s.answer.problem("", fault.New(fault.Corrupt, "%s may have damaged records: %v", f.Scan.Name(), f.Damage).
				Remedy("choose an earlier chain with --at: %s", fault.Run("list", "-r", f.Repository)))
		}
		more, err = use(f, found)
		if more && err == nil && s.isFound {
			err = s.noteReached(ctx, f)
		}
		return more || !s.isFound, err
	})
	if errors.Is(err, restore.ErrMomentMissing) && (s.isFound || s.read != nil) { // no backup is older than Data.fs
		err = nil
	}
	switch {
	case ctx.Err() != nil && !s.isFound:
		return ctx.Err()
	case s.isFound:
		s.answer.problem("", err)
		if ctx.Err() != nil {
			s.answer.interrupt(s.reached)
		}
		s.answer.problem("", s.doubt)
		if s.Others != nil {
			s.answer.Warnings = append(s.answer.Warnings, s.Others.Unsearched()...)
		}
		return nil
	case err != nil && s.read != nil:
		return fault.New(nil, "%s does not have %s%s; the search has failed", s.read[0], s.name,
			s.name.Path.Hint()).Because(err)
	}
	return cmp.Or(err, s.notFound())
}

// noteReached records that a file was searched to its end.
func (s *search) noteReached(ctx context.Context, f *timeline.File) error {
	packedTo, err := f.PackedTo(ctx, 0)
	if packedTo != 0 {
		s.reached = min(packedTo, cmp.Or(s.reached, packedTo))
	}
	return err
}

func (s *search) find(ctx context.Context, f *timeline.File) (*graph.Found, error) {
	found, err := s.newest(ctx, f)
	if oid := s.name.OID; found == nil && s.acceptsDamage && oid != nil {
		found, err = &graph.Found{Location: graph.Location{Step: graph.Step{OID: *oid}}, View: f.View}, ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	if found == nil || found.Removal != nil && s.IsExact {
		s.missed, s.read = found, append(s.read, f.Scan.Name())
		return nil, nil
	}
	last, _, err := found.View.Last()
	if err != nil {
		return nil, err
	}
	a := s.answer
	a.Origin, a.Path, a.OID, a.LastTID, a.LastTime = s.origin(f), found.Path, found.OID, last.TID, last.TID.Time()
	if s.isFound = true; found.Removal != nil && s.name.IsBlobFile() {
		a.warn("%s has replaced this file of the blob", tidText(found.Removal.TID))
	} else if found.Removal != nil {
		a.Removal = new(a.change(*found.Removal))
	} else if s.read != nil {
		a.Removal = &Change{}
	}
	if s.name.Note != "" {
		a.warn("%s", s.name.Note)
	}
	if s.notesNamesakes {
		s.noteNamesakes(ctx, f, found)
	}
	if s.At.Named && last.TID != s.At.TID {
		a.warn("no transaction has the tid %s: this is the state after the last earlier one", s.At.TID)
	}
	return found, nil
}

func (s *search) notFound() error {
	where, when := cmp.Or(s.read...), ""
	if len(s.read) != 1 && s.Repository != nil {
		where = s.Repository.String()
	}
	if s.IsExact {
		when = " at that recovery point"
	}
	e := fault.New(timeline.ErrNotFound, "%s does not have %s%s%s", where, s.name, when, s.name.Path.Hint())
	ofName := s.nameNotFound(e)
	switch {
	case s.doubt != nil:
		return e.Because(s.doubt)
	case ofName != nil:
		return ofName
	case s.missed != nil:
		tid := s.missed.Removal.TID
		return fault.New(timeline.ErrNotFound, "%s does not have %s%s: %s had removed it", where, s.name, when,
			tidText(tid)).Remedy("give --at before:%s", tid)
	case s.name.OID != nil && !s.acceptsDamage:
		return e.Remedy("check the oid: it is hexadecimal\n" +
			"if it is from a POSKeyError, show --referrers lists the objects that refer to it")
	case s.name.OID != nil:
		return e.Remedy("check the oid: it is hexadecimal; no object refers to it either")
	case s.name.Path == nil:
		return e.Remedy("check the name of the file; if a pack has removed its blob, give an earlier recovery point " +
			"with --at")
	case s.name.Path.Dangling != nil:
		return e.Remedy("give an earlier recovery point with --at; show --referrers --oid %#x lists what else "+
			"refers to it", uint64(*s.name.Path.Dangling))
	case s.name.Path.Holder != "":
		return fault.New(nil, "%s is not an object, but an attribute of %s", s.name.Path, s.name.Path.Holder).
			Remedy("give the path %s: show prints its attributes, and dump --field writes one",
				fault.Text(fault.Quote(graph.Typable(s.name.Path.Holder))))
	case s.IsExact:
		return e.Remedy("it may have been created later: omit --at, or check the path with ls of its folder\n" +
			"if it was renamed or moved since, get its oid from show without --at, and give that as --oid")
	case s.Repository == nil:
		return e.Remedy("check the path: its spelling, and that it begins with the site, as in /Plone/news\n" +
			"if it was removed before the last pack, read the backups with -r")
	}
	return e.Remedy("check the path: its spelling, and that it begins with the site, as in /Plone/news\n" +
		"if it was removed, ls --deleted of its folder shows when")
}

// whyNoEarlier returns why a history ends at a pack. A chain that has lost a file is a problem of the answer.
func (s *search) whyNoEarlier(ctx context.Context) string {
	if ctx.Err() != nil {
		return "the search was interrupted"
	}
	if s.Repository == nil || timeline.IsSavedEnd(s.Data) {
		return "a pack has removed them; -r reads the backups"
	}
	if c, err := catalog.Read(ctx, s.Repository, catalog.Options{}); err == nil {
		lost := slices.Clone(c.Others)
		for _, chain := range c.Stored {
			lost = append(lost, chain.Problems...)
		}
		if len(lost) > 0 {
			s.answer.problem("", fault.New(nil, "").Because(lost[0]).
				Remedy("%s", fault.Run("verify", "-r", s.Repository)))
		}
	}
	return "no earlier backup was read; if another copy retains more, give it with -r"
}

// makeMap makes a map whose unreadable objects are problems of the answer.
func (s *search) makeMap(ctx context.Context, v graph.View, o graph.MapOptions) (*graph.Map, error) {
	var oids []filestorage.OID
	var errs []error
	o.Progress, o.Unread = s.Count, func(oid filestorage.OID, err error) {
		if len(oids) < listed {
			oids, errs = append(oids, oid), append(errs, err)
		}
	}
	m, err := v.Map(ctx, o)
	for i := 0; i < len(oids) && err == nil; i++ {
		path, _ := m.Path(ctx, m.Slot(oids[i])) // the error has the oid
		s.answer.problem(path, errs[i])
	}
	return m, err
}

// withPath returns an item that was found by its oid as if it was found by its path, and any other object as it is.
func (s *search) withPath(ctx context.Context, found *graph.Found) *graph.Found {
	if found.Path != "" {
		return found
	}
	m, err := found.View.Map(ctx, graph.MapOptions{NoParts: true, Progress: s.Count})
	if err != nil {
		return found
	}
	path, _ := m.Path(ctx, m.Slot(found.OID))
	if at, _ := found.View.Locate(ctx, graph.NewPath(path)); at != nil && at.OID == found.OID {
		s.name.SetPath(path)
		s.answer.Path, at.Removal = path, found.Removal
		return at
	}
	return found
}
