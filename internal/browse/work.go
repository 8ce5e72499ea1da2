package browse

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/internal/browse/graph"
	"zodbrepl/internal/browse/timeline"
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
	Kind       string   `json:"change_kind"` // Created, Changed, Moved or Deleted; for Changes also Unknown
	FormerPath string   `json:"former_path,omitempty"`
	Changed    []string `json:"changed_attributes"`
	Users      []string `json:"users"` // of the transactions that count
	// Commands get the item out. The caller sets them.
	Commands []string `json:"commands"`

	Files      []ItemFile `json:"-"`
	HadPath    bool       `json:"-"` // its path leads to it in that state
	HasMembers bool       `json:"-"`
	// From is the file that has the last state of a deleted item, and LastTID the last transaction of that state.
	From    Origin          `json:"-"`
	LastTID filestorage.TID `json:"-"`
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

// WorkSince returns the work after Request.Since in Request.Data. It reads no catalog. Whatever fails is a problem of
// the result, and so is the cause of a context that ends.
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
	s := newWorkSearch(r, a, maxChangedItems)

	w, err := newWindow(ctx, v, r.Since)
	if err == nil && w.packedTo != 0 {
		a.problem("", errors.New("this Data.fs was packed since: earlier deletions and moves are not known"))
	}
	if err == nil {
		err = s.read(ctx, w)
	}
	if err != nil {
		a.problem("", cmp.Or(context.Cause(ctx), err))
	}

	items := s.changedItems(func(*workItem) bool { return true })
	for i, it := range items {
		if it.Kind == Unknown { // a Work has four kinds, and its problems say what is not known
			items[i].Kind = Changed
		}
	}
	return Work{Items: items, IsPartial: a.IsPartial, Problems: a.Problems, Logins: a.Logins}
}
