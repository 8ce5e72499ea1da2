// Package triage has the table of the kinds of problems, with the level and the next step of each, and the list of the
// problems of a database. Package monitor fills the list from the facts. check, status, the metrics, the page and the
// notifications show it.
//
//	var list triage.List
//	list.Add(triage.NoSpace, repo, "%s: %s are free", repo, free)
//	for _, p := range list.Distinct() { ... }
//
// It promises: a problem is left out only for one with the same cause that is at least as grave. It does no I/O.
package triage

import (
	"fmt"
	"slices"
	"strings"

	"zodbrepl/internal/fault"
)

// Problem is one thing that is wrong, and what to do about it.
type Problem struct {
	Level Level
	About string // the copy that it concerns; "": the node
	Text  string
	Next  fault.Step
	// Cause identifies a fault that several facts may show, such as a record and the condition of the node. "": no
	// other fact shows it.
	Cause string
}

// List has problems in the order in which they were found.
type List []Problem

// Add adds a problem of a kind about a copy, or with "" about the node. The result is valid until the next call.
func (l *List) Add(k Kind, about, format string, args ...any) *Problem {
	args = slices.Clone(args)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = fault.Line(err)
		}
	}
	*l = append(*l, Problem{Level: k.Level, About: about, Text: fmt.Sprintf(format, args...),
		Next: Fill(k.Next, map[string]string{Copy: about})})
	return &(*l)[len(*l)-1]
}

// Note adds the result of a trial that is made in one place only, and so needs no kind.
func (l *List) Note(level Level, next, format string, args ...any) {
	l.Add(kind(level, fault.Text(next)), "", format, args...)
}

// Distinct returns each problem once, the gravest first. The same fault in two copies is two problems.
func (l List) Distinct() (distinct List) {
	for _, p := range slices.SortedStableFunc(slices.Values(l), func(a, b Problem) int {
		return Graver(a.Level, b.Level)
	}) {
		if p.Cause == "" || !slices.ContainsFunc(distinct, func(o Problem) bool {
			return o.Cause == p.Cause && (o.About == p.About || o.About == "" || p.About == "")
		}) {
			distinct = append(distinct, p)
		}
	}
	return distinct
}

// maxAlternatives bounds the lines of a next step, which a repository or a state file may supply.
const maxAlternatives = 10

// Alternatives returns the lines of a next step, none for an empty one. They are not escaped.
func Alternatives(next string) []string {
	lines := strings.SplitN(next, "\n", maxAlternatives)
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}
