package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/scripts/interop/built"
)

const root = "../../.."

var binary string

func TestMain(m *testing.M) { built.Main(m, root, &binary) }

func readFile(t *testing.T, path ...string) string {
	content, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(content)
}

// lastRelease returns the directory with the record of the interface.
func lastRelease(t *testing.T) string {
	records, err := filepath.Glob(root + "/fixtures/released/*/interface.txt")
	require.NoError(t, err)
	require.Len(t, records, 1, "only the last release has a record of its interface")
	return filepath.Dir(records[0])
}

func parse(text string) facts {
	f := facts{}
	for line := range strings.Lines(text) {
		subject, properties, has := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		if f.add(subject); has {
			f.add(subject, strings.Split(properties, ", ")...)
		}
	}
	return f
}

// broken returns the released facts that are not true today, as lines of breaks.txt.
func broken(released, today facts) (all []string) {
	isGone := func(subject string) bool {
		_, existed := released[subject]
		_, exists := today[subject]
		return existed && !exists
	}
	for _, subject := range slices.Sorted(maps.Keys(released)) {
		if isGone(subject) {
			if !isGone(enclosingKey(subject)) {
				all = append(all, subject)
			}
			continue
		}
		for _, property := range released[subject] {
			if !slices.Contains(today[subject], property) {
				all = append(all, subject+": "+property)
			}
		}
	}
	return all
}

// enclosingKey returns the subject of the JSON object or list that contains a subject, or "".
func enclosingKey(subject string) string {
	end := strings.LastIndexAny(subject, ".[")
	if end < 0 || !strings.HasPrefix(subject, "json ") {
		return ""
	}
	return subject[:end]
}

// without returns the lines that others does not have.
func without(lines, others []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
}

func TestTheInterfaceOfTheLastReleaseIsKeptExceptForTheIntendedBreaks(t *testing.T) {
	record := readFile(t, lastRelease(t), "interface.txt")
	for category := range strings.FieldsSeq(categories) {
		require.Contains(t, "\n"+record, "\n"+category+" ", "the record has no fact of this category")
	}
	today, err := extract(t.Context(), root, binary)
	assert.NoError(t, err, "facts that the failed step would have found are missing below")

	found := broken(parse(record), today)
	intended := slices.Concat(slices.Collect(maps.Values(intendedBreaks(t)))...)
	if lines := without(found, intended); len(lines) > 0 {
		t.Errorf("these are gone; restore them, or list them in %s:\n%s", breaksFile, strings.Join(lines, "\n"))
	}
	if lines := without(intended, found); len(lines) > 0 {
		t.Errorf("%s lists these, but they are no breaks:\n%s", breaksFile, strings.Join(lines, "\n"))
	}
}

func TestOnlyAdditionsAreNoBreaks(t *testing.T) {
	const (
		command  = "command list\n"
		keys     = "json list $.a: array\njson list $.a[]: object\njson list $.a[].b: string\njson list $.ab: string\n"
		option   = "option list --data: alias -f, value\n"
		released = command + keys + option
	)
	require.Equal(t, released, parse(released).String())
	for _, c := range []struct {
		name, today string
		want        []string
	}{
		{"nothing changed", released, nil},
		{"a subject and a property were added", released + "command new\noption list --data: repeatable\n", nil},
		{"a subject was removed", keys + option, []string{"command list"}},
		{"a type changed", command + keys + "option list --data: alias -f, switch\n",
			[]string{"option list --data: value"}},
		{"a key stands for the keys inside it, and for no other", command + option,
			[]string{"json list $.a", "json list $.ab"}},
	} {
		t.Run(c.name, func(t *testing.T) { require.Equal(t, c.want, broken(parse(released), parse(c.today))) })
	}
}
