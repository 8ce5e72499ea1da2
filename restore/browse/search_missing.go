package browse

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// NotFound returns the error of a search whose files do not have the object.
func (s *Search) NotFound() error {
	if s.read == nil {
		return fault.New(timeline.ErrNotFound, "no copy of the backups can be searched for %s", s.Name)
	}

	where, when := cmp.Or(s.read...), ""
	if len(s.read) != 1 && s.Repository != nil {
		where = s.Repository.String()
	}
	if s.removedIn != 0 {
		when = " before the transaction " + s.removedIn.String()
	} else if s.IsExact {
		when = " at that recovery point"
	}
	e := fault.New(timeline.ErrNotFound, "%s does not have %s%s%s", where, s.Name, when, s.Name.Path.Hint())
	ofName := s.nameNotFound(e)
	switch {
	case s.doubt != nil:
		return e.Because(s.doubt)
	case ofName != nil:
		return ofName
	case s.missed != nil:
		tid := s.missed.Removal.TID
		return fault.New(timeline.ErrNotFound, "%s does not have %s%s: %s had removed it", where, s.Name, when,
			TIDText(tid)).Remedy("give --at before:%s", tid)
	case s.Name.OID != nil && !s.acceptsDamage:
		return e.Remedy("check the oid: it is hexadecimal\n" +
			"if it is from a POSKeyError, show --referrers lists the objects that refer to it")
	case s.Name.OID != nil:
		return e.Remedy("check the oid: it is hexadecimal; no object refers to it either")
	case s.Name.Path == nil:
		return e.Remedy("check the name of the file; if a pack has removed its blob, give an earlier recovery point " +
			"with --at")
	case s.Name.Path.Dangling != nil:
		return e.Remedy("give an earlier recovery point with --at; show --referrers --oid %#x lists what else "+
			"refers to it", uint64(*s.Name.Path.Dangling))
	case s.Name.Path.Holder != "":
		return fault.New(timeline.ErrNoObject, "%s is not an object, but an attribute of %s", s.Name.Path,
			s.Name.Path.Holder).Remedy("give the path %s: show prints its attributes, and dump --field writes one",
			fault.Text(fault.Quote(graph.Typable(s.Name.Path.Holder))))
	case s.IsExact && s.removedIn == 0:
		return e.Remedy("it may have been created later: omit --at, or check the path with ls of its folder\n" +
			"if it was renamed or moved since, get its oid from show without --at, and give that as --oid")
	case s.Repository == nil:
		return e.Remedy("check the path: its spelling, and that it begins with the site, as in /Plone/news\n" +
			"if it was removed before the last pack, read the backups with -r")
	}
	return e.Remedy("check the path: its spelling, and that it begins with the site, as in /Plone/news\n" +
		"if it was removed, ls --deleted of its folder shows when")
}

// WhyNoEarlier returns why a history ends at a pack. A chain that has lost a file is a problem of the answer.
func (s *Search) WhyNoEarlier(ctx context.Context) string {
	if ctx.Err() != nil {
		return "the search was interrupted"
	}
	if s.Others != nil && s.Others.Unsearched() != nil {
		s.noteLostFiles(ctx)
		return "a copy that may have them was not searched"
	}
	if s.Repository == nil || timeline.IsSavedEnd(s.Data) {
		return "a pack has removed them; -r reads the backups"
	}
	s.noteLostFiles(ctx)
	return "no earlier backup was read; if another copy retains more, give it with -r"
}

func (s *Search) noteLostFiles(ctx context.Context) {
	if s.Repository == nil {
		return
	}
	c, err := catalog.Read(ctx, s.Repository, catalog.Options{})
	if err != nil {
		return
	}

	lost := slices.Clone(c.Others)
	for _, chain := range c.Stored {
		lost = append(lost, chain.Problems...)
	}
	if len(lost) > 0 {
		s.Answer.AddProblem("", fault.New(nil, "").Because(lost[0]).
			Remedy("%s", fault.Run("verify", "-r", s.Repository)))
	}
}
