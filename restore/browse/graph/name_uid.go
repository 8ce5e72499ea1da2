package graph

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
)

// listedDuplicates is how many items with one UID an error lists.
const listedDuplicates = 5

// archetypesScale matches what follows the UID in the address of a scaled image of Archetypes.
var archetypesScale = lazyPattern(`^/image_[a-z]+$`)

// UID returns the UID that is searched for, "" if the name has none or is settled.
func (n *Name) UID() string {
	if n.link == nil || n.isSettled {
		return ""
	}
	return n.link.uid
}

// findByUID returns the current item with the UID of the name, or else the one that was deleted last.
func (n *Name) findByUID(ctx context.Context, v View) (*Found, error) {
	n.Path = nil
	s := &uidSearch{ctx: ctx, uid: n.link.uid, site: n.link.site(ctx, v), progress: n.Progress}
	found, err := s.newest(v)
	if s.unread != nil {
		n.unread = s.unread
	}
	if n.Elsewhere == nil {
		n.Elsewhere = s.elsewhere
	}
	if found == nil || err != nil {
		return nil, err
	}

	if translated := InLanguage(ctx, found.View, s.uid, found.Path, found.OID); translated != nil {
		found.Location = translated.Location
	}

	n.endings = s.endings
	n.Note = fmt.Sprintf("the UID %s is that of %s", Typable(s.uid), found.name())
	if n.unread != nil {
		n.Note += fmt.Sprintf("; an item that cannot be read may have it too: %v", n.unread)
	}
	n.settleOn(found)
	return n.findAfterUID(ctx, v, found)
}

// findAfterUID follows the rest of the address from the item with the UID.
func (n *Name) findAfterUID(ctx context.Context, v View, item *Found) (*Found, error) {
	a := parseAddress(n.link.rest)
	n.Field = a.field
	if a.path == "/" {
		if n.Path != nil && item.Removal != nil {
			_, _ = v.Locate(ctx, n.Path) // only for Path.Gone
		}
		return item, nil
	}

	below := NewPath(a.path)
	below.origin = &item.OID
	if item.Path != "" {
		below = NewPath(Typable(item.Path) + a.path)
	}
	found, err := item.View.Newest(ctx, below)
	if found == nil && err == nil && archetypesScale().MatchString(a.path) {
		return item, nil
	}

	n.Path, n.OID, n.endings = below, nil, nil
	if found != nil && found.Removal == nil {
		found.Removal = item.Removal
	}
	return found, err
}

// site returns the path of the site with which the address begins, "" if it begins with none.
func (l link) site(ctx context.Context, v View) string {
	if len(l.before) == 0 {
		return ""
	}
	path := "/" + unescaped(l.before[0])
	if !slices.Contains(v.sites(ctx), path) {
		return ""
	}
	return path
}

// uidSearch finds the items with a UID in one file. It reads the items themselves: a catalog may be stale, and has
// neither deleted items nor duplicates.
type uidSearch struct {
	ctx      context.Context
	uid      string
	site     string // in which the item must be; "": any
	progress func(done, total int64)

	items *Map
	// For each slot of items: it has the UID; it may have or have had a member that is not in items.
	hasUID, hasOthers []bool

	endings   []ending // the last states of the items with the UID that are not in items, the newest first
	elsewhere []string // the paths of those outside site
	unread    error    // the first error, which may have hidden an item
}

// newest returns the item, nil if no view since the pack has it.
func (s *uidSearch) newest(v View) (_ *Found, err error) {
	s.items, err = v.mapAnyIndex(s.ctx, func() MapOptions { return s.mapOptions(v) })
	if err != nil {
		return nil, err
	}
	found, err := s.current()
	if found != nil || err != nil {
		return found, err
	}

	s.searchHistory()
	for i, e := range s.endings {
		found, err := v.foundAt(s.ctx, e, s.progress)
		if err != nil {
			return nil, err
		}
		if found != nil && s.isInSite(found) {
			s.endings = s.endings[i:]
			return found, nil
		}
	}
	return nil, s.ctx.Err()
}

func (s *uidSearch) mapOptions(v View) MapOptions {
	s.hasUID = make([]bool, v.Slots())
	s.hasOthers = make([]bool, v.Slots())
	s.unread = nil

	o := MapOptions{NoParts: true, Progress: s.progress}
	o.Listing = func(slot Slot, x Value) {
		s.hasUID[slot] = x.HasUID(s.uid)
		s.hasOthers[slot] = x.Record().Prev != 0
	}
	o.Shared = func(slot, listed Slot) {
		s.hasOthers[slot] = s.hasOthers[slot] || listed == 0
	}
	o.Unread = func(_ filestorage.OID, err error) { s.fails(err) }
	return o
}

// fails reports whether there is an error, and keeps the first one.
func (s *uidSearch) fails(err error) bool {
	if s.unread == nil {
		s.unread = err
	}
	return err != nil
}

// isInSite reports whether an item is in the site of the address, and notes it if not.
func (s *uidSearch) isInSite(found *Found) bool {
	if s.site == "" || strings.HasPrefix(found.Path+"/", s.site+"/") {
		return true
	}
	if len(s.elsewhere) < listedDuplicates {
		s.elsewhere = append(s.elsewhere, found.name())
	}
	return false
}

// current returns the only item with the UID in the last view, nil if there is none.
func (s *uidSearch) current() (*Found, error) {
	var first *Found
	var names []string
	count := 0
	for _, slot := range s.items.Order {
		if !s.hasUID[slot] || s.items.Roles[slot] != Item {
			continue
		}
		found, err := s.items.locate(s.ctx, s.items.OID(slot))
		if err != nil {
			return nil, err
		}
		if found == nil || !s.isInSite(found) {
			continue
		}

		count++
		if count == 1 {
			first = found
		}
		if count <= listedDuplicates {
			names = append(names, found.name())
		}
	}

	if count < 2 {
		return first, nil
	}
	if count > listedDuplicates {
		names = append(names, "...")
	}
	return nil, fault.New(fault.Usage, "the UID %s is ambiguous: %d items have it: %s", Typable(s.uid), count,
		strings.Join(names, ", ")).Remedy("give one of these paths")
}
