// Package page renders the status page, and the page that searches a repository. It judges nothing: package monitor
// gives it the problems and the facts of each [Database]. It reads only the [Past], and the results of a search.
//
// It promises: foreign text is shown as text. Nothing that was read earlier is shown without the time of that reading,
// and no mark is green beside a problem.
package page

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

	"zodbrepl/incremental/finding/triage"
)

// The page is one document: its style and its script are in it, and it loads nothing.
var (
	//go:embed page.html
	pageHTML string
	//go:embed search.html
	searchHTML string
	//go:embed page.css
	pageStyle string
	//go:embed page.js
	pageScript string
)

// pageTemplate is parsed for the first page: most commands show none.
var pageTemplate = sync.OnceValue(func() *template.Template {
	t := template.Must(template.New("page").Funcs(template.FuncMap{"sign": sign, "zone": zone}).Parse(pageHTML))
	template.Must(t.New("search").Parse(searchHTML))
	return t
})

// Policy returns the Content-Security-Policy of the page. Only its own script runs, whatever others have written
// into a description.
func Policy() string {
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
	Now      Moment
	Level    triage.Level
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
	Level    triage.Level
	Findings []found
	Next     []string // the alternatives
}

type found struct{ Storage, Text string } // Storage is "" if there is only one

// Render returns the page that shows the databases of a host at a time. level is the worst of theirs.
func Render(host string, level triage.Level, databases []Database, now time.Time) ([]byte, error) {
	p := page{Host: clip(host), Now: Moment{now, now}, Level: level, Style: template.CSS(pageStyle),
		Script: template.JS(pageScript), LostIcon: icon(triage.Unknown)}
	for _, d := range databases {
		d = d.withPastProblem(now)
		p.Level, p.Sites = triage.Worst(p.Level, d.Level), append(p.Sites, viewOf(d, now))
	}
	p.Icon, p.Problems = icon(p.Level), problemsOf(p.Sites)
	p.Headline = p.headline()
	p.Problems, p.More = shorten(p.Problems)
	var b bytes.Buffer
	err := pageTemplate().Execute(&b, p)
	return b.Bytes(), err
}

// shorten returns the part of a list that is shown, and the length of the rest.
func shorten[T any](all []T) (shown []T, more int) {
	n := min(len(all), maxShown)
	return all[:n], len(all) - n
}

func problemsOf(all []siteView) (problems []problem) {
	for _, s := range all {
		name := ""
		if len(all) > 1 {
			name = s.Storage
		}
		for _, f := range s.Problems {
			next := stepsOf(f.Next.String())
			i := slices.IndexFunc(problems, func(p problem) bool { return next != nil && slices.Equal(p.Next, next) })
			if i < 0 {
				i = len(problems)
				problems = append(problems, problem{Next: next})
			}
			p := &problems[i]
			if p.Level = triage.Worst(p.Level, f.Level); len(p.Findings) < maxShown {
				p.Findings = append(p.Findings, found{name, message(f.Text)})
			}
		}
	}
	slices.SortStableFunc(problems, func(a, b problem) int { return triage.Graver(a.Level, b.Level) })
	return problems
}

// stepsOf returns the alternatives of a next step.
func stepsOf(next string) []string { return messages(triage.Alternatives(next)) }

// headline says in one line whether there is something to do.
func (all page) headline() string {
	urgent := 0
	for _, p := range all.Problems {
		if p.Level == all.Level {
			urgent++
		}
	}
	switch {
	case len(all.Sites) == 0:
		return "There is no database"
	case all.Level == triage.OK && slices.ContainsFunc(all.Sites, func(s siteView) bool { return s.IsUnverified }):
		return "No known problem, but a copy is unverified"
	case all.Level == triage.OK:
		return "All is well"
	case all.Level == triage.Unknown:
		return "Cannot determine whether all is well"
	case all.Level == triage.Critical && urgent == 1:
		return "One thing to do now"
	case all.Level == triage.Critical:
		return fmt.Sprintf("%d things to do now", urgent)
	case urgent == 1:
		return "One problem to check"
	}
	return fmt.Sprintf("%d problems to check", urgent)
}

// sign returns the path of the sign for a level: nobody has to tell colours apart.
func sign(l triage.Level) string {
	return [...]string{"M6.5 12.5l4 4 7-8", "M12 6v7M12 17.5v.01", "M8 8l8 8M16 8l-8 8",
		"M9 9.5a3 3 0 1 1 4.5 2.6q-1.5 .9-1.5 2.4M12 18v.01"}[l]
}

// icon returns the picture for the tab of the browser.
func icon(l triage.Level) template.URL {
	colour := [...]string{"#1c7c4c", "#c77700", "#c1272d", "#5d4bb5"}[l]
	svg := fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 24 24"><circle cx="12" cy="12" r="12" `+
		`fill="%s"/><path d="%s" fill="none" stroke="#fff" stroke-width="2.5"/></svg>`, colour, sign(l))
	return template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(svg)))
}
