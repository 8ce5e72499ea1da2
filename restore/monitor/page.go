package monitor

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"slices"
	"sync"
	"time"
)

// The page is one document: its style and its script are in it, and it loads nothing.
var (
	//go:embed page.html
	pageHTML string
	//go:embed page_search.html
	searchHTML string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// pageTemplate is parsed for the first page: most commands show none.
var pageTemplate = sync.OnceValue(func() *template.Template {
	t := template.Must(template.New("page").Funcs(template.FuncMap{"sign": sign}).Parse(pageHTML))
	template.Must(t.New("search").Parse(searchHTML))
	return t
})

// PagePolicy returns the Content-Security-Policy of the page. Only its own script runs, whatever others have written
// into a description.
func PagePolicy() string {
	hash := func(s string) string {
		sum := sha256.Sum256([]byte(s))
		return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	}
	return "default-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; img-src data:; " +
		"connect-src 'self'; style-src " + hash(pageStyle) + "; script-src " + hash(pageScript)
}

// maxShown is the number of problems, and of copies of a database, that the page shows.
const maxShown = 50

// page is what page.html shows. Its words are made here.
type page struct {
	Host     string
	Now      moment
	Level    Level
	Headline string
	Icon     template.URL
	LostIcon template.URL // replaces Icon while the page is out of date
	Style    template.CSS
	Script   template.JS
	Problems []problem // the gravest first
	More     int       // that are not shown
	Sites    []siteView
}

// problem is one thing to do, with all the findings that call for it.
type problem struct {
	Level    Level
	Findings []found
	Next     []string // the alternatives
}

type found struct{ Storage, Text string } // Storage is "" if there is only one

// Page returns the page that shows the databases of a host at a time.
func Page(host string, all Sites, now time.Time) ([]byte, error) {
	all = withPastProblems(all, now)
	p := page{Host: clip(host), Now: moment{now, now}, Level: all.Level, Style: template.CSS(pageStyle),
		Script: template.JS(pageScript), Icon: icon(all.Level), LostIcon: icon(Unknown), Problems: problemsOf(all)}
	for _, s := range all.Databases {
		p.Sites = append(p.Sites, viewOf(s, now))
	}
	p.Headline = headline(all, p.Problems)
	if n := len(p.Problems); n > maxShown {
		p.Problems, p.More = p.Problems[:maxShown], n-maxShown
	}
	var b bytes.Buffer
	err := pageTemplate().Execute(&b, p)
	return b.Bytes(), err
}

// withPastProblems adds what only the page has found. Where the check has a finding about that repository already, it
// is probably the same fault, and the database's section shows it.
func withPastProblems(all Sites, now time.Time) Sites {
	all.Databases = slices.Clone(all.Databases)
	for i := range all.Databases {
		s := &all.Databases[i]
		if s.Past == nil || s.Past.Problem == "" {
			continue
		}
		f := s.Past.finding()
		if slices.ContainsFunc(s.Findings, func(o Finding) bool { return o.about == "" || o.about == f.about }) {
			continue
		}
		if read := s.Past.readAt(now); read.IsOld() {
			f.Text += " (as of " + read.Seconds() + ")"
		}
		s.Findings, s.Level = append(slices.Clip(s.Findings), f), Worst(s.Level, f.Level)
		all.Level = Worst(all.Level, s.Level)
	}
	return all
}

func problemsOf(all Sites) (problems []problem) {
	for _, s := range all.Databases {
		name := ""
		if len(all.Databases) > 1 {
			name = clip(s.Storage)
		}
		for _, f := range s.Findings {
			var next []string
			for _, step := range alternatives(f.Next) {
				next = append(next, clip(step))
			}
			i := slices.IndexFunc(problems, func(p problem) bool { return next != nil && slices.Equal(p.Next, next) })
			if i < 0 {
				i = len(problems)
				problems = append(problems, problem{Next: next})
			}
			p := &problems[i]
			if p.Level = Worst(p.Level, f.Level); len(p.Findings) < maxShown {
				p.Findings = append(p.Findings, found{name, clip(f.Text)})
			}
		}
	}
	slices.SortStableFunc(problems, func(a, b problem) int { return graver(a.Level, b.Level) })
	return problems
}

// headline says in one line whether there is something to do.
func headline(all Sites, problems []problem) string {
	urgent := 0
	for _, p := range problems {
		if p.Level == all.Level {
			urgent++
		}
	}
	switch {
	case len(all.Databases) == 0:
		return "There is no database"
	case all.Level == OK:
		return "All is well"
	case all.Level == Unknown:
		return "Cannot determine whether all is well"
	case all.Level == Critical && urgent == 1:
		return "One thing to do now"
	case all.Level == Critical:
		return fmt.Sprintf("%d things to do now", urgent)
	case urgent == 1:
		return "One problem to check"
	}
	return fmt.Sprintf("%d problems to check", urgent)
}

// sign returns the path of the sign for a level: nobody has to tell colours apart.
func sign(l Level) string {
	return [...]string{"M6.5 12.5l4 4 7-8", "M12 6v7M12 17.5v.01", "M8 8l8 8M16 8l-8 8",
		"M9 9.5a3 3 0 1 1 4.5 2.6q-1.5 .9-1.5 2.4M12 18v.01"}[l]
}

// icon returns the picture for the tab of the browser.
func icon(l Level) template.URL {
	colour := [...]string{"#1c7c4c", "#c77700", "#c1272d", "#5d4bb5"}[l]
	svg := fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24"><circle cx="12" cy="12" r="12" `+
		`fill="%s"/><path d="%s" fill="none" stroke="#fff" stroke-width="2.5"/></svg>`, colour, sign(l))
	return template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(svg)))
}
