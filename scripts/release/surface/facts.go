package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// facts has the properties of each subject. As text, a subject is one line:
//
//	option backup --target: repeatable, value
//
// A later version may add subjects and properties. So a property states what users can rely on, never a restriction.
type facts map[string][]string

func (f facts) add(subject string, properties ...string) {
	all := slices.Concat(f[subject], properties)
	slices.Sort(all)
	f[subject] = slices.Compact(all)
}

func (f facts) line(subject string) string {
	if len(f[subject]) == 0 {
		return subject
	}
	return subject + ": " + strings.Join(f[subject], ", ")
}

func (f facts) String() string {
	var b strings.Builder
	for _, subject := range slices.Sorted(maps.Keys(f)) {
		fmt.Fprintln(&b, f.line(subject))
	}
	return b.String()
}
