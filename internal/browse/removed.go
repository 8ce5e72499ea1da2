package browse

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// Removal is an item as it was last, before it left its container.
type Removal struct {
	Item
	Origin
	// By is empty if no backup has that transaction.
	By Change `json:"removed_by"`
	// LastTID is the last recovery point that has the item there.
	LastTID filestorage.TID `json:"last_tid"`
	// IsMoved reports that a container has it now: it was moved, or has come back.
	IsMoved bool `json:"is_moved"`
	// HadPath reports that its path, which has the last names of its folders, led to it then.
	HadPath bool `json:"-"`
	// HasParent reports that it is known to refer to its container.
	HasParent bool `json:"-"`
	// Command restores or finds it. The caller sets it.
	Command string `json:"command"`

	wasMoved bool // out of the folder that was asked for, and removed there
}

// Limits of Removed.
const (
	maxRemovals = 5000
	maxDepth    = 100 // of folders within folders, also for Dump
)

// Removed lists the items that were removed anywhere below a container, the last one first. It does not list those
// that went with their folder. It reads the earlier chains until it has a history without a pack, back to Since.
func Removed(ctx context.Context, r Request) (l Listing, err error) {
	s := &removals{search: newSearch(r, &l.Answer), all: map[identity]Removal{}}
	s.goesOn = true
	err = s.each(ctx, func(f *timeline.File, found *graph.Found) (more bool, err error) {
		packedTo, err := f.PackedTo(ctx, r.Since)
		if err != nil {
			return false, err
		}
		// Another copy may have a later state, or one that a failover has abandoned. Its items were not removed.
		isOfOtherCopy := fmt.Sprint(f.Repository) != fmt.Sprint(r.Repository)
		if isOfOtherCopy && s.isFound && found == nil && packedTo >= l.Since {
			return true, nil
		}

		if err := s.read(ctx, f, found); err != nil {
			return false, err
		}
		if last, _, err := f.Last(); err == nil && last.TID < l.Since {
			l.warn("no backup here has the changes between %s and %s", tidText(last.TID), tidText(l.Since))
		}
		l.Since = packedTo
		return l.Since != 0 && !s.isFull, nil
	})
	l.Removed = s.newest()
	for _, r := range l.Removed {
		if r.wasMoved {
			l.warn("%s was only moved then, and removed later; ls / --deleted lists its last state", r.Path)
		}
	}
	if l.Since != 0 {
		l.warn("removals before %s are not known: %s", tidText(l.Since), s.whyNoEarlier(ctx))
	}
	return l, err
}

type removals struct {
	*search
	file   *timeline.File
	isZope bool
	// known has the identity of each item that was seen in any file, with these flags.
	known          filestorage.Index
	round, visited int64 // files, and items in this one
	all            map[identity]Removal
	// listed has for members the position of the last transaction of those in parsed that has written their entry.
	listed, parsed filestorage.Index
	isFull         bool
	// items is the Map of the file; nil: it has none. isEventful is true for an object of it that has changed, or is
	// not known, and for all on which that hangs.
	items      *graph.Map
	isEventful []bool
}

type identity struct {
	oid filestorage.OID
	sum int64
}

// The value of a known item has its identity in the lowest 32 bits, and the round of its last visit from roundShift
// on.
const (
	isPresent  = 1 << 32 // a container has it at the moment
	roundShift = 33
)

func (s *removals) read(ctx context.Context, f *timeline.File, found *graph.Found) (err error) {
	s.listed, s.parsed = filestorage.Index{}, filestorage.Index{}
	s.file, s.round, s.visited = f, s.round+1, 0
	err = s.survey(ctx)
	if found != nil {
		found = s.withPath(ctx, found)
	} else if s.isFound && err == nil {
		found, err = f.Newest(ctx, s.name.Target())
	}
	for found != nil && err == nil {
		s.isZope = found.IsZope
		s.visit(ctx, found.View, itemAt(found), found.Removal, s.round > 1, 0)
		if found.Path == "" || found.Path == "/" {
			break
		}
		found, err = found.Predecessor(ctx)
	}
	return err
}

// visit searches an item of a view. removal has taken it away, unless that is nil. mustBeKnown: a newer file has its
// container, and so has seen the item, unless it was removed between the two files.
func (s *removals) visit(ctx context.Context, v graph.View, item Item, removal *filestorage.Transaction,
	mustBeKnown bool, depth int) {
	if removal == nil && s.isQuiet(v, item.OID) {
		return
	}
	if s.visited++; s.Count != nil && s.visited%4096 == 0 {
		s.Count(s.visited, max(s.visited+1, int64(v.Slots())))
	}
	x, err := v.Walk(ctx).Object(item.OID)
	if err == nil && depth > maxDepth {
		err = errTooDeep
	}
	if s.answer.problem(item.Path, err); err != nil {
		return
	}
	id := identity{item.OID, x.Identity()}
	was, _ := s.known.Get(item.OID)
	if int64(uint32(was)) != id.sum {
		was = 0
	}
	if removal != nil || mustBeKnown && was == 0 {
		parent, _ := x.Item("__parent__")
		registry, _ := x.Item("_components") // of a subsite
		s.add(ctx, v, id, Removal{Item: item, IsMoved: was&isPresent != 0,
			HasParent: parent.V != nil || registry.V != nil}, removal)
	}
	if was>>roundShift == s.round || removal != nil && was&isPresent != 0 {
		return
	}
	s.known.Set(item.OID, id.sum|was&isPresent|s.round<<roundShift)
	child := func(m graph.Member) Item {
		name := nameOf(m)
		return Item{Name: name, Path: graph.Join(cmp.Or(item.Path, s.answer.Name()), name), OID: m.OID}
	}
	for m, err := range v.Members(ctx, item.OID, s.isZope) {
		if s.answer.problem(item.Path, err); err == nil && v.Contains(ctx, item.OID, m, s.isZope) {
			s.visit(ctx, v, child(m), nil, s.round > 1 && was != 0, depth+1)
		}
	}
	if s.isZope && !x.IsContainer() {
		return
	}
	for m, err := range v.FormerMembers(ctx, item.OID, s.isZope, s.Since) {
		if s.answer.problem(item.Path, err); err == nil && m.View.Contains(ctx, item.OID, m.Member, s.isZope) {
			s.visit(ctx, m.View, child(m.Member), &m.Removal, false, depth+1)
		}
	}
}

var errTooDeep = fault.New(nil, "folders are nested more than %d times", maxDepth).Remedy("give a longer path")

// add keeps the last removal of each item.
func (s *removals) add(ctx context.Context, v graph.View, id identity, r Removal, t *filestorage.Transaction) {
	last, _, err := v.Last()
	if s.answer.problem(r.Path, err); err != nil || s.all[id].LastTID >= last.TID || t != nil && t.TID <= s.Since {
		return
	}
	if r.Origin, r.LastTID = s.origin(s.file), last.TID; t != nil {
		r.By = s.answer.change(*t)
		r.wasMoved = !r.IsMoved && s.answer.Path != "/" && s.isListedBy(*t, r.OID)
	}
	r.HadPath = r.Path != "" && v.Leads(ctx, graph.Typable(r.Path), r.OID)
	if s.answer.read(ctx, v, &r.Item, s.isZope, content.Brief); r.unsized != nil {
		r.Size = nil
	}
	if s.all[id] = r; len(s.all) == 2*maxRemovals {
		s.newest()
	}
}

// isListedBy reports whether a transaction has put an item into a container.
func (s *removals) isListedBy(t filestorage.Transaction, oid filestorage.OID) bool {
	if _, isParsed := s.parsed.Get(filestorage.OID(t.Pos)); !isParsed {
		s.parsed.Set(filestorage.OID(t.Pos), 1)
		s.answer.problem("", s.file.WrittenMembers(t, func(m graph.Member) {
			pos, _ := s.listed.Get(m.OID)
			s.listed.Set(m.OID, max(pos, t.Pos))
		}))
	}
	pos, _ := s.listed.Get(oid)
	return pos >= t.Pos
}

// newest returns the last removals, and forgets the others.
func (s *removals) newest() (all []Removal) {
	ids := slices.SortedFunc(maps.Keys(s.all), func(a, b identity) int {
		return cmp.Or(cmp.Compare(s.all[b].LastTID, s.all[a].LastTID), cmp.Compare(s.all[a].Path, s.all[b].Path))
	})
	for _, id := range ids {
		if len(all) < maxRemovals {
			all = append(all, s.all[id])
		} else if delete(s.all, id); !s.isFull {
			s.isFull = true
			s.answer.problem("", fault.New(nil, "only the last %d removals are listed", maxRemovals).
				Remedy("give a longer path, or an earlier recovery point with --at"))
		}
	}
	return all
}
