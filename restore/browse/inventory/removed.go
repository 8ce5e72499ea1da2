package inventory

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// Removals is the result of Removed.
type Removals struct {
	browse.Answer
	Removed []Removal `json:"removed_items,omitempty"`
	// Since is the transaction before which no removal is known; 0: all that were asked for are.
	Since filestorage.TID `json:"known_since_tid,omitzero"`
}

// Removal is an item as it was last, before it left its container.
type Removal struct {
	browse.Item
	browse.Origin
	// By is empty if no backup has that transaction.
	By browse.Change `json:"removed_by"`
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
	// PresentOID is the oid that a moved item has now. It is another one if the item was imported or restored.
	PresentOID filestorage.OID `json:"-"`
	browse.Restoration

	wasMoved bool // out of the folder that was asked for, and removed there
	round    int  // of the walk
}

// maxRemovals is how many items Removed lists.
const maxRemovals = 5000

// Removed lists the items that were removed anywhere below a container, the last one first. It does not list those
// that went with their folder. It reads the earlier chains until it has a history without a pack, back to Since.
//
// After each file it calls each with the removals that this file has added, unless each is nil.
func Removed(ctx context.Context, r browse.Request, each func(*browse.Answer, []Removal) error) (
	l Removals, err error) {
	s := &removals{all: map[itemKey]Removal{}, report: each}
	s.removalWalk = newRemovalWalk(r, &l.Answer, s)
	err = s.run(ctx)

	l.Removed = s.newest()
	for _, r := range l.Removed {
		if r.wasMoved {
			l.Warn("%s was only moved then, and removed later; ls / --deleted lists its last state", r.Path)
		}
	}
	l.Since = s.end(ctx)
	return l, err
}

// removals keeps the last removal of each item.
type removals struct {
	*removalWalk
	report func(*browse.Answer, []Removal) error
	all    map[itemKey]Removal
	isFull bool
}

func (s *removals) watch(*graph.MapOptions, *graph.Found) {}

func (s *removals) see(ctx context.Context, item sighting) {
	if !item.hasLeft() || s.isBeforePeriod(item.departure) {
		return
	}
	last, _, err := item.view.Last()
	s.Answer.AddProblem(item.Path, err)
	if err != nil || s.all[item.key].LastTID >= last.TID {
		return
	}

	r := Removal{Item: item.Item, Origin: s.OriginOf(s.file), LastTID: last.TID, IsMoved: item.isPresent,
		HasParent: browse.HasParent(item.state), PresentOID: item.OID, round: s.round}
	if holder, isBack := s.uids.holder(item.state.UID()); isBack && !r.IsMoved {
		r.IsMoved = true
		r.PresentOID = holder
	}
	if !r.IsMoved {
		r.ScriptName = s.scriptName(ctx, item)
	}
	if t := item.departure.removal; t != nil {
		r.By = s.Answer.ChangeOf(*t)
		r.wasMoved = !r.IsMoved && s.wasMovedOut(item.departure)
	}
	r.HadPath = r.Path != "" && item.view.Leads(ctx, graph.Typable(r.Path), r.OID)
	s.Answer.ReadItem(ctx, item.view, &r.Item, s.isZope, content.Brief)
	r.DropPartialSize()
	if ctx.Err() != nil { // it may not have been read
		return
	}

	s.all[item.key] = r
	if len(s.all) == 2*maxRemovals {
		s.newest()
	}
}

func (s *removals) endFile(context.Context) (more bool, err error) {
	added := slices.DeleteFunc(s.newest(), func(r Removal) bool { return r.round != s.round })
	if s.report != nil && len(added) > 0 {
		err = s.report(s.Answer, added)
	}
	return !s.isFull, err
}

// newest returns the last removals, and forgets the others.
func (s *removals) newest() (all []Removal) {
	ids := slices.SortedFunc(maps.Keys(s.all), func(a, b itemKey) int {
		return cmp.Or(cmp.Compare(s.all[b].LastTID, s.all[a].LastTID), cmp.Compare(s.all[a].Path, s.all[b].Path),
			cmp.Compare(a.oid, b.oid), cmp.Compare(a.generation, b.generation))
	})
	for _, id := range ids {
		if len(all) < maxRemovals {
			all = append(all, s.all[id])
		} else if delete(s.all, id); !s.isFull {
			s.isFull = true
			s.Answer.AddProblem("", fault.New(nil, "only the last %d removals are listed", maxRemovals).
				Remedy("give a longer path, or an earlier recovery point with --at"))
		}
	}
	return all
}
