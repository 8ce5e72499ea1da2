package browse

import (
	"maps"
	"slices"
	"strings"
)

// UserFilter selects the changes of one account, and explains a name that selects none.
type UserFilter struct {
	Name string // a user id or a login; "": all changes are selected

	hasMatched bool
	others     map[string]bool // the logins, or else the ids, of the users that were not selected
}

// Selects reports whether a change is the account's, or may be because its transaction is not known.
func (f *UserFilter) Selects(c Change, logins Logins) bool {
	if f.Name == "" || c.TID == 0 {
		return true
	}

	withLogin := logins.Replace(c.User)
	hasName := func(user string) bool { return user == f.Name || strings.HasSuffix(user, " "+f.Name) }
	if hasName(c.User) || hasName(withLogin) {
		f.hasMatched = true
		return true
	}

	if f.others == nil {
		f.others = map[string]bool{}
	}
	f.others[userID(withLogin)] = true
	return false
}

// Explain adds a note to an answer if no change was the account's.
func (f *UserFilter) Explain(a *Answer) {
	if f.Name == "" || f.hasMatched {
		return
	}

	delete(f.others, "")
	names := slices.Sorted(maps.Keys(f.others))
	if len(names) > MaxListed {
		names = append(names[:MaxListed], "...")
	}
	if names == nil {
		a.Warn("no change that was found is by the user %q, or by any other user", f.Name)
		return
	}
	a.Warn("no change that was found is by the user %q; the changes are by: %s", f.Name, strings.Join(names, ", "))
}
