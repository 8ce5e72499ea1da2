package page

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"
	"unicode"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/catalog"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/monitor/search"
)

// OpenRepository opens the repository of a database for a search, which closes it. options select that repository in
// the commands that the page suggests. It may take long, or hang.
type OpenRepository func(context.Context) (place backend.Place, options []string, err error)

// Search is the page that searches repositories. Its zero value is ready for use.
type Search struct{ searcher search.Searcher }

// searchView is what search.html shows.
type searchView struct {
	Host    string
	Style   template.CSS
	Script  template.JS
	Form    *formView // nil: no database is chosen
	Error   *problem
	Begun   string // "": nothing was searched
	Scope   string
	Caveats []string
	Rows    []commitView
	Verdict string // in place of rows
	Links   []link
}

type formView struct {
	search.Form
	Storage string
}

// Name returns the name of the database for people.
func (f formView) Name() string { return line(f.Storage) }

// Link returns the address of the form on a page of its own.
func (f formView) Link() string { return searchLink(f.Storage, f.Form) }

type link struct{ Text, URL string }

// commitView is a transaction.
type commitView struct {
	When, TID, User, Description string
	Link                         string // to its row in a search
	Note                         string
	Commands                     []commandView
}

type commandView struct{ Purpose, Line string }

func commitOf(c Commit) commitView {
	return commitView{When: dated(c.Time), TID: c.TID.String(), User: line(c.User), Description: line(c.Description)}
}

// searchLink returns a relative URL, which also works below the path of a proxy.
func searchLink(storage string, f search.Form) string {
	v := url.Values{}
	for key, value := range map[string]string{"storage": storage, "user": f.User, "path": f.Path, "from": f.From,
		"to": f.To, "older": f.Older} {
		if value != "" {
			v.Set(key, value)
		}
	}
	return "transactions?" + v.Encode()
}

// Render returns the answer to a request, with its status code. repositories are by the name of the database.
func (p *Search) Render(host string, q *http.Request, repositories map[string]OpenRepository) (int, []byte, error) {
	v := searchView{Host: clip(host), Style: template.CSS(pageStyle), Script: template.JS(pageScript)}
	code := p.search(q, repositories, &v)
	var b bytes.Buffer
	err := pageTemplate().ExecuteTemplate(&b, "search", v)
	return code, b.Bytes(), err
}

// search fills in the view, and returns the status code.
func (p *Search) search(q *http.Request, repositories map[string]OpenRepository, v *searchView) int {
	values, err := url.ParseQuery(q.URL.RawQuery)
	if err != nil { // a condition that is left out would find too much
		v.fail(fault.New(fault.Usage, "cannot read the address").Because(err).
			Remedy("use the form of the status page"))
		return http.StatusBadRequest
	}
	name := values.Get("storage")
	for only := range repositories {
		if name == "" && len(repositories) == 1 {
			name = only
		}
	}
	open := repositories[name]
	if open == nil {
		v.fail(fault.New(fault.Usage, "this server cannot search a database %q", name).
			Remedy("use the form of a database on the status page"))
		return http.StatusBadRequest
	}
	f := search.Form{User: values.Get("user"), Path: values.Get("path"), From: values.Get("from"),
		To: values.Get("to"), Older: values.Get("older")}.Clean()
	v.Form = &formView{f, name}
	r, err := p.searcher.Search(q.Context(), name, func(ctx context.Context) (r search.Repository, err error) {
		r.Place, r.Options, err = open(ctx)
		return r, err
	}, f)
	switch {
	case errors.As(err, new(*search.FieldError)):
		v.fail(err)
		return http.StatusBadRequest
	case err != nil:
		v.fail(fault.New(nil, "nothing was searched").Because(err).
			Remedy("try again\nif this continues, check whether a disk or mount of this host is unresponsive"))
		v.Links = []link{{"Try again", searchLink(name, f)}}
		return http.StatusServiceUnavailable
	}
	if v.show(r); v.Error != nil {
		return http.StatusServiceUnavailable
	}
	return http.StatusOK
}

func (v *searchView) fail(err error) {
	v.Error = &problem{Level: triage.Unknown, Findings: []found{{Text: errorText(err)}},
		Next: stepsOf(fault.Next(err))}
}

func (v *searchView) show(r search.Result) {
	v.Begun = dated(r.Begun)
	for _, row := range r.Rows {
		v.Rows = append(v.Rows, rowOfSearch(row, r.Options))
	}
	v.showScope(r)
	switch {
	case len(r.Rows) > 0:
	case !hasSearched(r):
	case r.Next != nil || len(v.Caveats) > 0 || v.Form.Older != "":
		v.Verdict = "No match in the part that was searched."
	default:
		v.Verdict = "No transaction in the repository matches."
	}
	if v.Verdict != "" && v.Form.Path != "" {
		v.Verdict += " A transaction may name only a folder: zodbrepl find finds an item by its name."
	}
	if r.Next == nil {
		return
	}
	next := link{"Search older transactions", searchLink(v.Form.Storage, *r.Next)}
	switch {
	case r.Err != nil:
		v.fail(fault.New(nil, "the search has stopped").Because(r.Err))
		next.Text = "Try again"
	case r.Unresponsive:
		v.fail(fault.New(nil, "the repository is slow or unresponsive; the search is waiting for it").
			Remedy("if this continues, check its mount or connection"))
		next.Text = "Continue"
	case r.Reading != nil:
		v.Scope += fmt.Sprintf(" The search has paused in %s, after %s of %s.", clip(r.Reading.File),
			units.Bytes(r.Reading.Done), units.Bytes(r.Reading.Size))
		next.Text = "Continue"
	}
	v.Links = []link{next}
	if r.Reading != nil && r.Reading.Skip != nil {
		v.Links = append(v.Links, link{"Skip this backup", searchLink(v.Form.Storage, *r.Reading.Skip)})
	}
}

// hasSearched reports whether a result covers more than the time after the newest transaction, or is complete.
func hasSearched(r search.Result) bool {
	return r.Searched.From != 0 && (r.Searched.From <= r.Last || r.Next == nil)
}

// showScope says what was searched, and what was not.
func (v *searchView) showScope(r search.Result) {
	from, newest := r.Searched.From, min(r.Searched.To, r.Last)
	switch {
	case !hasSearched(r):
		v.Scope = "Nothing is searched yet."
	case r.Last == 0:
		v.Scope = "The repository has no transaction that can be read."
	case from > newest:
		v.Scope = fmt.Sprintf("The repository ends earlier, at %s.", dated(r.Last.Time()))
	case from == 1:
		v.Scope = fmt.Sprintf("Searched from %s back to the beginning of the repository.", dated(newest.Time()))
	default:
		v.Scope = fmt.Sprintf("Searched from %s back to %s.", brief(newest.Time()), dated(ceil(from.Time())))
	}
	if r.Next != nil && hasSearched(r) {
		v.Scope += " Older transactions are not searched yet."
	}
	if r.Asked.To > r.Last && hasSearched(r) {
		v.Scope += " Transactions that have no backup yet were not searched."
	}
	if r.Asked.To > r.Last && r.Hidden != nil {
		v.Caveats = append(v.Caveats, "The newest transactions may be missing: "+errorText(r.Hidden))
	}
	for _, h := range r.Holes {
		when := fmt.Sprintf("%s to %s", brief(h.From.Time()), dated(h.To.Time()))
		switch {
		case h.To == 0:
			v.Caveats = append(v.Caveats, "Not searched, with the rest of its chain: "+errorText(h.Err))
		case h.Err != nil:
			v.Caveats = append(v.Caveats, when+" was not searched: "+errorText(h.Err))
		case h.Kind == catalog.Packed:
			v.Caveats = append(v.Caveats, when+": the repository has only the transactions that a pack has left.")
		default:
			v.Caveats = append(v.Caveats, when+": the repository has no usable backup of this time.")
		}
	}
}

// ceil returns a time whose second is right for the first tid of a second, which may be a little earlier.
func ceil(t time.Time) time.Time { return t.Add(time.Microsecond) }

// rowOfSearch returns a transaction with the commands that get the state before it. Their outputs are in the current
// directory and have its tid, so that no pasted command replaces a Data.fs that is in use, or the file of another row.
func rowOfSearch(row search.Row, options []string) commitView {
	v := commitOf(Commit{row.TID.Time(), row.User, row.Description, row.TID})
	add := func(purpose, name string, args ...any) {
		c := fault.Run(name)
		for _, option := range options {
			c = c.With(option)
		}
		v.Commands = append(v.Commands, commandView{purpose, c.With(args...).String()})
	}
	before, r := "before:"+v.TID, search.RequestOf(row.Description)
	object, file := objectOf(r), exportName(r.Path)+"-"+v.TID+".zexp"
	switch {
	case row.Before == catalog.Damaged:
		v.Note = "The state before it is in a backup of a damaged Data.fs."
	case row.Before == catalog.Unexamined:
		v.Note = "The state before it may be in a backup of repozo."
	case !row.Before.Recoverable():
		v.Note = "The repository does not have the state before it. A target may have it."
		if object != "" {
			add("Export the object from the newest backup that has it", "export", "--path", object, "-o", file)
		}
		return v
	}
	switch {
	case object != "" && r.Action == search.Deletes:
		add("Export the deleted object", "export", "--path", object, "--at", before, "-o", file)
	case object != "":
		add("Export the object as it was before", "export", "--path", object, "--at", before, "-o", file)
	case r.Action != search.Changes: // it may have deleted several objects, and an export has one
		add("List the deleted items, with their commands", "ls", "--deleted", "--since", before, "--at", v.TID)
	}
	add("Recover the database as it was before", "recover", "--at", before, "-o", "before-"+v.TID+".fs")
	return v
}

// objectOf returns the path of the object to export for a request, or "".
func objectOf(r search.Request) string {
	switch {
	case r.Action == search.DeletesBelow:
	case r.Action == search.Changes && strings.Count(r.Path, "/") < 2: // a whole site
	case line(r.Path) != r.Path: // the page would show another path
	case strings.HasPrefix(r.Path, "/Control_Panel/"): // as of a pack: it is not in the database
	default:
		return r.Path
	}
	return ""
}

// exportName returns the beginning of the name of the file for the object at a path.
func exportName(object string) string {
	name := []rune(strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '.' {
			return r
		}
		return '_'
	}, strings.TrimLeft(path.Base(object), "-.")))
	if len(name) == 0 {
		return "object"
	}
	return string(name[:min(len(name), 50)])
}
