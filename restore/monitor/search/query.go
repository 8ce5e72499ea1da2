package search

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/catalog"
	"zodbrepl/internal/fault"
)

// Form is a search as a person has typed it. An empty field matches every transaction.
type Form struct {
	User, Path string // parts of the user and of the description
	From, To   string // moments
	// Older continues a search: the newest tid that remains to be searched.
	Older string
}

// Clean returns the form without white space around its fields, and with only the path of a pasted URL.
func (f Form) Clean() Form {
	for _, s := range []*string{&f.User, &f.Path, &f.From, &f.To, &f.Older} {
		*s = strings.TrimSpace(*s)
	}
	if scheme, rest, ok := strings.Cut(f.Path, "://"); ok && !strings.ContainsAny(scheme, "/ ") {
		f.Path = "/"
		if u, err := url.Parse("http://" + rest); err == nil && u.Path != "" {
			f.Path = u.Path
		}
	}
	return f
}

// query is a parsed Form.
type query struct {
	user     string
	paths    []string // as typed, and as a description would have it
	from, to filestorage.TID
}

func (f Form) parse(now time.Time) (q query, err error) {
	q = query{user: fold(f.User), paths: spellings(f.Path), to: catalog.End}
	if f.From != "" {
		from, err := moment.ParseStart(f.From, now)
		if err != nil {
			return q, &FieldError{"From", err}
		}
		q.from, _ = from.Span()
	}
	if f.To != "" {
		to, err := moment.ParseEnd(f.To, q.from, now)
		if err != nil {
			return q, &FieldError{"To", err}
		}
		_, q.to = to.Span()
	}
	if q.from = max(q.from, 1); q.from > q.to {
		return q, &FieldError{"From", fault.New(fault.Usage, "%s is later than To, %s",
			fault.Time(q.from.Time().Round(time.Second)), fault.Time(q.to.Time().Truncate(time.Second))).
			Remedy("exchange the two times")}
	}
	if f.Older != "" {
		older, err := filestorage.ParseTID(f.Older)
		if err != nil {
			return q, &FieldError{"older", fault.New(fault.Usage, "%q is no tid", f.Older).Remedy("search again")}
		}
		q.to = min(q.to, older)
	}
	return q, nil
}

// spellings returns a path as it is typed, and without what an address from a browser adds to the path of an item:
// escapes, a host name, the prefix of the REST API, and a view.
func spellings(typed string) []string {
	typed = fold(strings.TrimRight(typed, "/"))
	item := typed
	if unescaped, err := url.PathUnescape(typed); err == nil {
		item = fold(unescaped)
	}
	all := []string{typed, item}

	if first, rest, ok := strings.Cut(item, "/"); ok && strings.Contains(first, ".") {
		item = "/" + rest
	} else if ok && first != "" {
		item = "/" + item
	}
	item, _, _ = strings.Cut(strings.Replace(item, "/++api++", "", 1), "/@@")
	if item = strings.TrimSuffix(item, "/view"); item != "" {
		all = append(all, item)
	}
	return slices.Compact(all)
}

// FieldError is a field of a Form that cannot be understood.
type FieldError struct {
	Field string
	Err   error
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *FieldError) Unwrap() error { return e.Err }

// fold removes the differences of case, and of the composition of accents.
func fold(s string) string { return strings.ToLower(norm.NFC.String(s)) }

// matches reports whether a transaction is wanted. A deletion above the path is: its description names only the
// container, or the parent that has gone.
func (q query) matches(user, description string) bool {
	if !strings.Contains(fold(user), q.user) {
		return false
	}
	text := fold(description)
	for _, path := range q.paths {
		if strings.Contains(text, path) {
			return true
		}
	}
	if r := RequestOf(description); r.Action != Changes {
		for _, path := range q.paths {
			if mayBeBelow(path, fold(r.Path)) {
				return true
			}
		}
	}
	return false
}

// mayBeBelow reports whether a path may be that of an item below a folder. The path of a public address begins at the
// root of its virtual host, which is the site or a folder in it, so it omits the first names of the folder's path.
func mayBeBelow(path, folder string) bool {
	if strings.Count(folder, "/") <= 1 { // a site, or Zope's root
		return strings.HasPrefix(path, "/")
	}
	for i, c := range folder {
		if c == '/' && strings.HasPrefix(path, folder[i:]+"/") {
			return true
		}
	}
	return false
}
