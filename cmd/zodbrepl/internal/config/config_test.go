package config

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

var known = []string{"data", "repository", "targets", "codec", "keep-last", "keep-within"}

func TestADatabaseHasItsSettingsAndThoseForAll(t *testing.T) {
	f, err := Parse("z.yaml", []byte(`
codec: zstd
targets: [/mnt/a, /mnt/b]
keep: {last: 7}
storages:
  main:
    data: /srv/Data.fs
    codec: gzip
    targets: []
    keep:
      within: 14d
  catalog: {keep-last: 3}
`), known)
	require.NoError(t, err)
	require.Equal(t, []Storage{
		{Name: "main", Settings: map[string]Setting{
			"data":        {[]string{"/srv/Data.fs"}, 7, 11, true, false},
			"codec":       {[]string{"gzip"}, 8, 12, true, false},
			"keep-last":   {[]string{"7"}, 4, 14, false, false},
			"keep-within": {[]string{"14d"}, 11, 15, true, false},
		}},
		{Name: "catalog", Settings: map[string]Setting{
			"codec":     {[]string{"zstd"}, 2, 8, false, false},
			"targets":   {[]string{"/mnt/a", "/mnt/b"}, 3, 10, false, true},
			"keep-last": {[]string{"3"}, 12, 24, true, false},
		}},
	}, f.Storages)
}

func TestAWrongFileNamesThePlace(t *testing.T) {
	for name, c := range map[string]struct{ content, says, next string }{
		"unknown":              {"storages:\n  main:\n    dta: /x\n", "z.yaml:3:5: there is no setting dta", "data?"},
		"unknown, of a group":  {"keep: {wihin: 3d}\n", "z.yaml:1:8: there is no setting keep-wihin", "within?"},
		"unknown, like none":   {"colour: red\n", "z.yaml:1:1: there is no setting colour", ""},
		"storages, misspelt":   {"storage: {}\n", "z.yaml:1:1: there is no setting storage", "storages?"},
		"twice":                {"codec: zstd\ncodec: gzip\n", "z.yaml:2:1: codec is given twice, first in", "one"},
		"a database twice":     {"storages:\n  a: {}\n  a: {}\n", "z.yaml:3:3: a is given twice", "one"},
		"twice, in two forms":  {"keep-last: 1\nkeep: {last: 2}\n", "z.yaml:2:8: keep-last is given twice", "one"},
		"no value":             {"codec:\n", "codec has no value", ""},
		"a map as a value":     {"codec: {a: b}\n", "z.yaml:1:8: codec has no value", ""},
		"a list in a list":     {"targets: [[a]]\n", "z.yaml:1:11: targets has no value", ""},
		"a name with a slash":  {"storages:\n  a/b: {}\n", "z.yaml:2:3: invalid name \"a/b\"", ""},
		"a list of databases":  {"storages: [main]\n", "z.yaml:1:11: this is not a map", ""},
		"not YAML":             {"codec: 'zstd\n", "z.yaml: yaml: line 2: found unexpected end", ""},
		"two documents":        {"codec: zstd\n---\ncodec: zstd\n", "z.yaml: there is more than one document", ""},
		"text in place of all": {"zstd\n", "z.yaml:1:1: this is not a map", ""},
		"too long":             {strings.Repeat("#\n", maxFile), "more than 1048576 bytes", ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse("z.yaml", []byte(c.content), known)
			require.ErrorIs(t, err, fault.Usage)
			require.ErrorContains(t, err, c.says)
			require.Contains(t, fault.Next(err), c.next)
		})
	}
}

func TestASmallFileThatExpandsBeyondTheLimitsIsRefused(t *testing.T) {
	databases := func(n int, settings string) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, "  d%d: %s\n", i, settings)
		}
		return b.String()
	}
	list, long := "["+strings.Repeat("/a,", 2000)+"/b]", strings.Repeat("x", 100<<10)
	for name, c := range map[string]struct {
		head, each string
		databases  int
		says       string
	}{
		"an aliased list": {"storages:\n  a: {targets: &x " + list + "}\n", "{targets: *x}", 900, "200000 values"},
		"an aliased map":  {"storages:\n  a: &x {targets: " + list + "}\n", "*x", 900, "200000 values"},
		"a list for all":  {"targets: " + list + "\nstorages:\n", "{}", 900, "200000 values"},
		"an aliased text": {"storages:\n  a: {data: &x " + long + "}\n", "{data: *x}", 200, "16777216 bytes"},
		"a text for all":  {"data: " + long + "\nstorages:\n", "{}", 200, "16777216 bytes"},
		"many databases":  {"storages:\n", "{}", 10_001, "10000 databases"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse("z.yaml", []byte(c.head+databases(50, c.each)), known)
			require.NoError(t, err)
			content := []byte(c.head + databases(c.databases, c.each))
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err = Parse("z.yaml", content, known)
			runtime.ReadMemStats(&after)
			require.ErrorIs(t, err, fault.Usage)
			require.Regexp(t, `^z.yaml:\d+:\d+: .*more than `+c.says, err.Error())
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(64<<20), "it is refused before it is expanded")
		})
	}
}

func TestAFileThatEverybodyMayChangeIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	require.NoError(t, os.WriteFile(path, []byte("codec: zstd\n"), 0o644))
	_, err := Read(path, known)
	require.NoError(t, err)
	require.NoError(t, os.Chmod(path, 0o666))
	_, err = Read(path, known)
	require.ErrorContains(t, err, "is writable by all users")
}
