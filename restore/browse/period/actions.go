package period

import (
	"cmp"
	"slices"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
)

// Transition is the kind of an Action that has changed the review state.
const Transition = "transition"

// Action is one kind of change that one user has made to an item, in one or several transactions.
type Action struct {
	Kind string `json:"action_kind"` // Transition, or browse.Created, Changed, Moved, Deleted or Unknown
	// Change is the last of these transactions. It is empty if the transaction is not known.
	browse.Change
	Changed     []string `json:"changed_attributes,omitempty"`
	ReviewState string   `json:"review_state,omitempty"` // after a Transition
	FormerPath  string   `json:"former_path,omitempty"`  // only of the first move

	firstTID filestorage.TID
}

// actions lists what each user has done to one item. Its methods return a new list, and leave the receiver unchanged.
type actions []Action

// with returns the list with an action that the transaction c has made; c is nil if that is not known. If the same
// user already has an action of that kind, the two become one.
func (all actions) with(a Action, c *browse.Change) actions {
	if c != nil {
		a.Change = *c
		a.firstTID = c.TID
	}
	i := slices.IndexFunc(all, func(b Action) bool {
		return b.Kind == a.Kind && b.User == a.User && b.ReviewState == a.ReviewState && (b.TID == 0) == (a.TID == 0)
	})
	if i < 0 {
		return append(slices.Clip(all), a)
	}

	if all[i].TID > a.TID {
		a.Change = all[i].Change
	}
	a.firstTID = min(a.firstTID, all[i].firstTID)
	a.Changed = union(a.Changed, all[i].Changed)
	all = slices.Clone(all)
	all[i] = a
	return all
}

// union returns the sorted names of two results of browse.DifferentAttributes, within the same limit.
func union(a, b []string) []string {
	names := map[string]uint64{}
	for _, name := range slices.Concat(a, b) {
		names[name] = 0
	}

	_, isCut := names[browse.FurtherAttributes]
	delete(names, browse.FurtherAttributes)
	all := browse.DifferentAttributes(names, nil)
	if isCut && len(all) <= browse.MaxListed {
		all = append(all, browse.FurtherAttributes)
	}
	return all
}

// withEdit adds what a transaction has done to an item, from the states before and after it. That may be nothing.
func (all actions) withEdit(c *browse.Change, earlier, later itemState, isZope bool) actions {
	switch {
	case earlier.isMissing:
		return all.with(Action{Kind: browse.Created}, c)
	case earlier.digests == nil:
		return all.with(Action{Kind: browse.Unknown}, c)
	case later.digests == nil:
		return all.with(Action{Kind: browse.Changed}, c)
	}

	changed := browse.DifferentAttributes(earlier.digests, later.digests)
	if state := later.reviewStates.Since(earlier.reviewStates); state != "" {
		all = all.with(Action{Kind: Transition, ReviewState: state}, c)
		changed = content.WithoutTransition(changed)
	}

	isPlace := func(name string) bool { return name == "__parent__" || name == "__name__" || name == "id" && isZope }
	if slices.ContainsFunc(changed, isPlace) {
		all = all.with(Action{Kind: browse.Moved}, c)
		isOfMove := func(name string) bool { return isPlace(name) || name == "_owner" } // Zope's paste resets that
		changed = slices.DeleteFunc(changed, isOfMove)
	}
	if len(changed) > 0 {
		all = all.with(Action{Kind: browse.Changed, Changed: changed}, c)
	}
	return all
}

func (all actions) has(kind string) bool {
	return slices.ContainsFunc(all, func(a Action) bool { return a.Kind == kind })
}

// setActions gives a row its actions, and the users and the last change that follow from them.
func (it *ChangedItem) setActions(all actions) {
	it.Actions = slices.Clone(all)
	slices.SortStableFunc(it.Actions, func(a, b Action) int { return cmp.Compare(a.TID, b.TID) })

	it.LastChange = nil
	it.Users = nil
	for _, a := range slices.Backward(it.Actions) {
		if it.LastChange == nil && a.TID != 0 {
			it.LastChange = &a.Change
		}
		if a.User != "" && !slices.Contains(it.Users, a.User) {
			it.Users = append(it.Users, a.User)
		}
	}
}

// noteFormerPath gives the former path of a row to its first move.
func (it *ChangedItem) noteFormerPath() {
	var first *Action
	for i, a := range it.Actions {
		if a.Kind == browse.Moved && (first == nil || a.firstTID < first.firstTID) {
			first = &it.Actions[i]
		}
	}
	if first != nil {
		first.FormerPath = it.FormerPath
	}
}

// keepActionsOfUser restricts a row to the account that the request selects, and reports whether anything is left.
func (s *workSearch) keepActionsOfUser(row *ChangedItem) bool {
	if s.User == "" {
		return true
	}

	var kept actions
	row.Changed = nil
	for _, a := range row.Actions {
		if s.users.Selects(a.Change, s.answer.Logins) {
			kept = append(kept, a)
			row.Changed = union(row.Changed, a.Changed)
		}
	}
	row.setActions(kept)

	switch {
	case kept.has(row.Kind):
	case kept.has(browse.Moved):
		row.Kind = browse.Moved
	default:
		row.Kind = browse.Changed
		row.FormerPath = ""
	}
	return kept != nil
}
