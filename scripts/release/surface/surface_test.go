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

// broken describes each released fact that is not true today.
func broken(released, today facts) (all []string) {
	for _, subject := range slices.Sorted(maps.Keys(released)) {
		have, exists := today[subject]
		lost := slices.DeleteFunc(slices.Clone(released[subject]), func(p string) bool {
			return slices.Contains(have, p)
		})
		if !exists {
			all = append(all, `"`+released.line(subject)+`" is gone`)
		} else if len(lost) > 0 {
			all = append(all, `"`+subject+": "+strings.Join(lost, ", ")+`" is gone; today: "`+today.line(subject)+`"`)
		}
	}
	return all
}

// notYetIn has the categories that the record of a release does not have.
var notYetIn = map[string][]string{
	"aa0274d": {"environment", "log", "metric", "setting", "url"},
	"10db72c": {"url"},
	"bc64689": {"url"},
}

func TestTheInterfaceOfEveryReleaseIsKept(t *testing.T) {
	dirs, err := os.ReadDir(filepath.Join(root, "fixtures/released"))
	require.NoError(t, err)
	releases, known := map[string]facts{}, facts{}
	for _, dir := range dirs {
		if !dir.IsDir() {
			continue
		}
		b, err := os.ReadFile(filepath.Join(root, "fixtures/released", dir.Name(), "interface.txt"))
		require.NoError(t, err)
		for category := range strings.FieldsSeq(categories) {
			require.Equal(t, !slices.Contains(notYetIn[dir.Name()], category),
				strings.Contains("\n"+string(b), "\n"+category+" "), "facts of %q in release %s", category, dir.Name())
		}
		releases[dir.Name()] = parse(string(b))
		for subject, properties := range releases[dir.Name()] {
			known.add(subject, properties...)
		}
	}
	require.NotEmpty(t, releases, "fixtures/released has no release")

	today, err := extract(t.Context(), root, binary, known)
	assert.NoError(t, err, "facts that the failed step would have found are missing below")
	for _, release := range slices.Sorted(maps.Keys(releases)) {
		for _, text := range broken(releases[release], today) {
			t.Errorf("release %s: %s", release, text)
		}
	}
}

func TestOnlyAdditionsPass(t *testing.T) {
	const released = "command list\noption list --data: alias -f, value\n"
	require.Equal(t, released, parse(released).String())
	for _, c := range []struct {
		name, today string
		want        []string
	}{
		{"nothing changed", released, nil},
		{"a subject and a property were added",
			"command list\ncommand new\noption list --data: alias -f, repeatable, value\n", nil},
		{"a subject was removed", "option list --data: alias -f, value\n", []string{`"command list" is gone`}},
		{"a type changed", "command list\noption list --data: alias -f, switch\n",
			[]string{`"option list --data: value" is gone; today: "option list --data: alias -f, switch"`}},
	} {
		t.Run(c.name, func(t *testing.T) { require.Equal(t, c.want, broken(parse(released), parse(c.today))) })
	}
}
