// Package triage is the list of the problems of a database.
package triage

import (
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
}

// maxAlternatives bounds the lines of a next step, which a repository or a state file may supply.
const maxAlternatives = 10

// Alternatives returns the lines of a next step, none for an empty one. They are not escaped.
func Alternatives(next string) []string {
	lines := strings.SplitN(next, "\n", maxAlternatives)
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}
