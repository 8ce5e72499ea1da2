package period

import (
	"cmp"
	"context"
	"errors"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/browse/timeline"
)

// Work is what the last transactions of a Data.fs did to its items.
type Work struct {
	// Items are sorted by path, with the tools of the site last.
	Items     []ChangedItem `json:"changed_items"`
	IsPartial bool          `json:"is_partial"`
	Problems  []string      `json:"problems"` // the first ones
	Logins    browse.Logins `json:"logins,omitempty"`
}

// ChangedItem is an item in its last state. Its LastChange is the last transaction that counts as work on it.
type ChangedItem struct {
	browse.Item
	Kind       string   `json:"change_kind"` // Created, Changed, Moved or Deleted; for List also Unknown
	FormerPath string   `json:"former_path,omitempty"`
	Changed    []string `json:"changed_attributes"`
	Users      []string `json:"users"` // of the transactions that count
	// Actions say which user did what, in the order of their last transactions.
	Actions []Action `json:"item_actions"`
	// Commands get the item out. The caller sets them.
	Commands []string `json:"commands"`
	browse.Restoration

	Files      []browse.ItemFile `json:"-"`
	HadPath    bool              `json:"-"` // its path leads to it in that state
	HasMembers bool              `json:"-"`
	// From is the file that has the last state of a deleted item, and LastTID the last transaction of that state.
	From    browse.Origin   `json:"-"`
	LastTID filestorage.TID `json:"-"`
	// HasParent reports that it is known to refer to its container.
	HasParent bool `json:"-"`
	// BackAs is the oid of the copy of a deleted item that was imported or restored since; 0: there is none.
	BackAs filestorage.OID `json:"-"`

	item         *workItem
	uid          string
	isRestorable bool
}

// IsGone reports whether the item was deleted, and no copy of it has come back.
func (it ChangedItem) IsGone() bool { return it.Kind == browse.Deleted && it.BackAs == 0 }

// Limits of a Work.
const (
	maxChangedItems = 100_000
	maxEdits        = 200 // revisions of one item that are read for their users, unless Request.User selects one
)

// WorkSince returns the work after Request.Since in Request.Data. It reads no catalog. Whatever fails is a problem of
// the result, and so is the cause of a context that ends.
func WorkSince(ctx context.Context, r browse.Request) Work {
	r.UsesIndex = true
	var work Work
	err := r.Each(ctx, func(f *timeline.File) (more bool, _ error) {
		f.MaxExpanded = browse.MaxExpanded
		work = workIn(ctx, f.View, r)
		return false, nil
	})
	if err != nil {
		return Work{IsPartial: true, Problems: []string{cmp.Or(context.Cause(ctx), err).Error()}}
	}
	return work
}

// ListWithLost is browse.List. For a file that rejoin has saved, it also returns the work of the lost transactions,
// if the request has no object and no moment. Otherwise lost is nil.
func ListWithLost(ctx context.Context, r browse.Request, each func(*browse.Answer, []browse.Item) error) (
	l browse.Listing, lost *Work, err error) {
	saved := timeline.SavedAt(r.Data)
	if saved == nil || r.Path != "" || r.OID != nil || r.IsExact {
		l, err = browse.List(ctx, r, each)
		return l, nil, err
	}

	r.UsesIndex = true
	err = browse.NewSearch(r, &l.Answer).Once(ctx, func(f *timeline.File, found *graph.Found) error {
		afterCommon := r
		afterCommon.Since = saved.Common
		lost = new(workIn(ctx, f.View, afterCommon))
		return l.Read(ctx, r, f, found, each)
	})
	return l, lost, err
}

func workIn(ctx context.Context, v graph.View, r browse.Request) Work {
	a := &browse.Answer{}
	a.UseLoginsOf(ctx, v)
	s := newWorkSearch(r, a, maxChangedItems)

	w, err := newWindow(ctx, v, r.Since)
	if err == nil && w.packedTo != 0 {
		a.AddProblem("", errors.New("this Data.fs was packed since: earlier deletions and moves are not known"))
	}
	if err == nil {
		err = s.read(ctx, w)
	}
	if err != nil {
		a.AddProblem("", cmp.Or(context.Cause(ctx), err))
	}

	items := s.changedItems(func(*workItem) bool { return true })
	for i, it := range items {
		if it.Kind == browse.Unknown { // a Work has four kinds, and its problems say what is not known
			items[i].Kind = browse.Changed
		}
	}
	return Work{Items: items, IsPartial: a.IsPartial, Problems: a.Problems, Logins: a.Logins}
}
