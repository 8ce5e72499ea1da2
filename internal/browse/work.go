package browse

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/content"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
	"zodbrepl/internal/fault"
)

// Work is what the last transactions of a Data.fs did to its items.
type Work struct {
	// Items are sorted by path, with the tools of the site last.
	Items     []ChangedItem `json:"changed_items"`
	IsPartial bool          `json:"is_partial"`
	Problems  []string      `json:"problems"` // the first ones
	Logins    Logins        `json:"logins,omitempty"`
}

// ChangedItem is an item in its last state. Its LastChange is the last transaction that counts as work on it.
type ChangedItem struct {
	Item
	Kind       string   `json:"change_kind"` // Created, Changed, Moved or Deleted
	FormerPath string   `json:"former_path,omitempty"`
	Changed    []string `json:"changed_attributes"`
	Users      []string `json:"users"` // of the transactions that count
	// Commands get the item out. The caller sets them.
	Commands []string `json:"commands"`

	Files      []ItemFile `json:"-"`
	HadPath    bool       `json:"-"` // its path leads to it in that state
	HasMembers bool       `json:"-"`
}

// ItemFile is a field that Dump can write, and a file name that no other item gets.
type ItemFile struct{ Field, Name string }

// The kinds of a ChangedItem that no Revision has.
const (
	Moved   = "moved"
	Deleted = "deleted"
)

// Limits of a Work.
const (
	maxChangedItems = 100_000
	maxEdits        = 200 // revisions of one item that are read for their users
)

// WorkSince returns the work after Request.Since in Request.Data. It reads each item, but no catalog. Whatever fails
// is a problem of the result, and so is the cause of a context that ends.
func WorkSince(ctx context.Context, r Request) Work {
	r.UsesIndex = true
	var work Work
	err := r.Each(ctx, func(f *timeline.File) (more bool, _ error) {
		f.MaxExpanded = maxExpanded
		work = workIn(ctx, f.View, r)
		return false, nil
	})
	if err != nil {
		return Work{IsPartial: true, Problems: []string{cmp.Or(context.Cause(ctx), err).Error()}}
	}
	return work
}

func workIn(ctx context.Context, v graph.View, r Request) Work {
	a := &Answer{}
	a.useLoginsOf(ctx, v)
	s := &workSearch{Request: r, answer: a, now: v, left: map[filestorage.OID]formerItem{}}
	if err := s.run(ctx); err != nil {
		a.problem("", cmp.Or(context.Cause(ctx), err))
	}

	slices.SortStableFunc(s.items, func(x, y ChangedItem) int {
		if x.IsTool == y.IsTool {
			return cmp.Compare(x.Path, y.Path)
		} else if x.IsTool {
			return 1
		}
		return -1
	})
	return Work{Items: s.items, IsPartial: a.IsPartial, Problems: a.Problems, Logins: a.Logins}
}

// workSearch compares the items of two views.
type workSearch struct {
	Request
	answer      *Answer
	before, now graph.View
	isZope      bool
	seen        filestorage.Index
	visited     int64
	left        map[filestorage.OID]formerItem // each with the last container that has lost it
	items       []ChangedItem
}

type formerItem struct {
	graph.Former
	item Item
}

func (s *workSearch) run(ctx context.Context) error {
	before, isKept, err := s.now.UpTo(ctx, s.Since)
	if err != nil {
		return err
	}
	if !isKept {
		s.answer.problem("", errors.New("this Data.fs was packed since: earlier deletions and moves are not known"))
	}
	top, err := s.now.Locate(ctx, graph.NewPath("/"))
	if top == nil || err != nil {
		return cmp.Or(err, errors.New("the database has no root"))
	}

	s.before, s.isZope = before, top.IsZope
	if err := s.visit(ctx, ChangedItem{Item: itemAt(top), Kind: Changed}, 0); err != nil {
		return err // an item that has left its container may be in one that was not visited
	}
	return s.addDepartures(ctx)
}

// visit examines an item and all below it. Its kind is Moved if its container did not have it under this name.
func (s *workSearch) visit(ctx context.Context, it ChangedItem, depth int) error {
	s.seen.Set(it.OID, 1)
	s.visited++
	if s.Count != nil && s.visited%4096 == 0 {
		s.Count(s.visited, max(s.visited+1, int64(s.now.Slots())))
	}

	w := s.now.Walk(ctx)
	c, err := content.Read(w, it.OID, s.isZope, content.Direct)
	if err == nil && depth > maxDepth {
		err = errTooDeep
	}
	if s.fails(ctx, it.Path, err) || c.IsCatalog() {
		return ctx.Err()
	}
	c.ReadEntries()
	s.fails(ctx, it.Path, c.Unread)

	if it.Kind == Moved || w.LastRecord().TID > s.Since {
		s.compare(ctx, &it)
		if it.Kind != Changed || it.LastChange != nil {
			if err := s.add(ctx, s.now, it); err != nil {
				return err
			}
		}
	}
	if s.isZope && !c.IsContainer() {
		return ctx.Err()
	}
	return s.visitMembers(ctx, it, depth)
}

// fails reports whether there is an error, and notes it unless the search has been ended.
func (s *workSearch) fails(ctx context.Context, path string, err error) bool {
	if ctx.Err() == nil {
		s.answer.problem(path, err)
	}
	return err != nil
}

func (s *workSearch) visitMembers(ctx context.Context, folder ChangedItem, depth int) error {
	child := func(m graph.Member) Item {
		return Item{Name: nameOf(m), Path: graph.Join(folder.Path, nameOf(m)), OID: m.OID}
	}
	names := map[filestorage.OID][]string{}
	if folder.Kind != Created {
		for m, err := range s.before.Members(ctx, folder.OID, s.isZope) {
			if !s.fails(ctx, folder.Path, err) {
				names[m.OID] = append(names[m.OID], nameOf(m))
			}
		}
	}
	for m, err := range s.now.FormerMembers(ctx, folder.OID, s.isZope, s.Since) {
		if !s.fails(ctx, folder.Path, err) && m.Removal.TID > s.left[m.OID].Removal.TID &&
			m.View.Contains(ctx, folder.OID, m.Member, s.isZope) {
			s.left[m.OID] = formerItem{m, child(m.Member)}
		}
	}

	for m, err := range s.now.Members(ctx, folder.OID, s.isZope) {
		_, isSeen := s.seen.Get(m.OID)
		if s.fails(ctx, folder.Path, err) || isSeen || !s.now.Contains(ctx, folder.OID, m, s.isZope) {
			continue
		}
		it := ChangedItem{Item: child(m), Kind: Changed}
		if had := names[m.OID]; had == nil {
			it.Kind = Moved
		} else if !slices.Contains(had, it.Name) {
			it.Kind, it.FormerPath = Moved, graph.Join(folder.Path, had[0])
		}
		if err := s.visit(ctx, it, depth+1); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// state returns the digests of what people edit in an item, and its newest record. They are nil if it does not exist.
func (s *workSearch) state(ctx context.Context, v graph.View, item Item) (map[string]uint64, filestorage.Record) {
	w := v.Walk(ctx)
	c, err := content.Read(w, item.OID, s.isZope, content.Direct)
	if errors.Is(err, graph.ErrMissing) || s.fails(ctx, item.Path, err) {
		return nil, filestorage.Record{}
	}
	c.ReadEntries()
	return c.EditedDigests(), w.LastRecord()
}

// compare determines whether an item is new, which of its attributes differ, and who has edited it.
func (s *workSearch) compare(ctx context.Context, it *ChangedItem) {
	first, oldest := s.state(ctx, s.before, it.Item)
	later, record := s.state(ctx, s.now, it.Item)
	if first == nil {
		it.Kind = Created
	} else {
		it.Changed = differences(first, later)
	}
	if first != nil && it.Changed == nil && oldest.TID <= s.Since { // a later one is in a packed transaction
		return
	}

	for n := 1; n <= maxEdits && record.TID > s.Since; n++ {
		t, err := s.now.File().TransactionAt(int64(record.TxnPos))
		if s.fails(ctx, it.Path, err) {
			return
		}
		v, isKept := s.now.Before(t)
		if !isKept || n == maxEdits && it.LastChange == nil {
			it.credit(s.answer.change(t))
			return
		}

		earlier, previous := s.state(ctx, v, it.Item)
		if earlier == nil || differences(earlier, later) != nil {
			it.credit(s.answer.change(t))
		}
		later, record = earlier, previous
	}
}

// credit counts a transaction as work on the item.
func (it *ChangedItem) credit(c Change) {
	if it.LastChange == nil || c.TID > it.LastChange.TID {
		it.LastChange = &c
	}
	if c.User != "" && !slices.Contains(it.Users, c.User) {
		it.Users = append(it.Users, c.User)
	}
}

// addDepartures completes the items that were moved, and adds those that no container has any more.
func (s *workSearch) addDepartures(ctx context.Context) error {
	for i := range s.items {
		it := &s.items[i]
		if former, ok := s.left[it.OID]; ok && it.Kind == Moved {
			it.FormerPath = former.item.Path
			it.credit(s.answer.change(former.Removal))
		} else if it.FormerPath != "" && it.LastChange == nil { // it was renamed, and does not store its name
			last, err := s.now.Newest(ctx, graph.NewPath(graph.Typable(it.FormerPath)))
			if !s.fails(ctx, it.Path, err) && last != nil && last.Removal != nil {
				it.credit(s.answer.change(*last.Removal))
			}
		}
	}

	for oid, former := range s.left {
		if _, isPresent := s.seen.Get(oid); isPresent {
			continue
		}
		it := ChangedItem{Item: former.item, Kind: Deleted}
		it.credit(s.answer.change(former.Removal))
		if err := s.add(ctx, former.View, it); err != nil {
			return err
		}
	}
	return nil
}

// add describes an item as a view has it, and adds it to the result.
func (s *workSearch) add(ctx context.Context, v graph.View, it ChangedItem) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(s.items) == maxChangedItems {
		return fault.New(nil, "only %d items are listed", maxChangedItems)
	}

	edit := it.LastChange
	if c := s.answer.read(ctx, v, &it.Item, s.isZope, content.Brief); c != nil {
		for i, f := range c.AllFiles() {
			t := newTask(it.Item, f, i == 0 && c.HasMainFile(), "")
			name := SafeFileName(t.name, fmt.Sprintf("-%x%s", uint64(it.OID), t.extension))
			it.Files = append(it.Files, ItemFile{f.Field, name})
		}
	}
	it.LastChange = edit
	if it.unsized != nil {
		it.Size = nil
	}
	for range v.Members(ctx, it.OID, s.isZope) {
		it.HasMembers = true
		break
	}
	it.HadPath = v.Leads(ctx, graph.Typable(it.Path), it.OID)

	s.items = append(s.items, it)
	return nil
}
