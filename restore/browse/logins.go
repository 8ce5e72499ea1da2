package browse

import (
	"context"
	"slices"
	"strings"

	"github.com/google/uuid"

	"zodbrepl/filestorage"
	"zodbrepl/restore/browse/graph"
)

// Login is the name with which somebody logs in, if that differs from the user id.
type Login struct {
	User  string `json:"user"` // as transactions have it: the path of a site, a space, and the user id
	Login string `json:"login"`
}

// Logins are those of the users of an answer, as far as they are known.
type Logins []Login

// Replace returns a user with the login in place of the user id, and any other user as it is.
func (all Logins) Replace(user string) string {
	i := slices.IndexFunc(all, func(l Login) bool { return l.User == user })
	if i < 0 {
		return user
	}
	return user[:strings.LastIndex(user, " ")+1] + all[i].Login
}

// userID returns the user of a transaction without the path of its site.
func userID(user string) string { return user[strings.LastIndex(user, " ")+1:] }

// maxLogins is how many users of an answer are looked up.
const maxLogins = 1000

// loginSearch finds logins in the file that an answer is being made of. The zero value finds none.
type loginSearch struct {
	find  func(user string, t *filestorage.Transaction) string
	tried map[string]bool
}

// UseLoginsOf makes the answer look up logins in a view, which must stay valid while changes are added.
func (a *Answer) UseLoginsOf(ctx context.Context, v graph.View) {
	a.logins.tried = map[string]bool{}
	a.logins.find = func(user string, t *filestorage.Transaction) string {
		login := findLogin(ctx, v, user)
		if login != "" || t == nil {
			return login
		}
		then, _ := v.Before(*t) // the account may have been deleted since
		return findLogin(ctx, then, user)
	}
}

// SkipLogins makes the answer look up no logins until the search enters another file.
func (a *Answer) SkipLogins() { a.logins = loginSearch{} }

// AddLogin looks up the login of a user who has committed a transaction, which may be nil.
func (a *Answer) AddLogin(user string, t *filestorage.Transaction) {
	s := &a.logins
	if s.find == nil || s.tried[user] || len(s.tried) == maxLogins || a.Logins.Replace(user) != user {
		return
	}
	if uuid.Validate(userID(user)) != nil && !a.needsAllLogins {
		return
	}
	s.tried[user] = true
	if login := s.find(user, t); login != "" {
		a.Logins = append(a.Logins, Login{user, login})
	}
}

// findLogin asks the user folder of Plone. It returns "" if that has no answer, for whatever reason.
func findLogin(ctx context.Context, v graph.View, user string) (login string) {
	space := strings.LastIndex(user, " ")
	site, id := user[:max(space, 0)], user[space+1:]
	tree, _ := v.Locate(ctx, graph.QuietPath(site+"/acl_users/source_users/_userid_to_login"))
	if tree == nil {
		return ""
	}

	w := v.Walk(ctx)
	x, err := w.Object(tree.OID)
	if err != nil {
		return ""
	}
	_ = w.Entries(x, id, func(key any, value graph.Value) bool {
		if text, ok := value.V.(string); ok && key == id {
			login = MetaText([]byte(text))
		}
		return login == ""
	})
	if login == id {
		return ""
	}
	return login
}
