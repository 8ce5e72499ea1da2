package search

import (
	"net/url"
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
	paths    []string // as typed, and without the escapes of a URL
	from, to filestorage.TID
}

func (f Form) parse(now time.Time) (q query, err error) {
	q = query{user: fold(f.User), paths: []string{fold(strings.TrimRight(f.Path, "/"))}, to: catalog.End}
	if unescaped, err := url.PathUnescape(q.paths[0]); err == nil && unescaped != q.paths[0] {
		q.paths = append(q.paths, fold(unescaped))
	}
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
			if strings.HasPrefix(path, fold(r.Path)+"/") {
				return true
			}
		}
	}
	return false
}
