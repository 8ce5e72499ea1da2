package config

import (
	"os"
	"path/filepath"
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
		{"main", map[string]Setting{
			"data":        {[]string{"/srv/Data.fs"}, 7, 11},
			"codec":       {[]string{"gzip"}, 8, 12},
			"keep-last":   {[]string{"7"}, 4, 14},
			"keep-within": {[]string{"14d"}, 11, 15},
		}},
		{"catalog", map[string]Setting{
			"codec":     {[]string{"zstd"}, 2, 8},
			"targets":   {[]string{"/mnt/a", "/mnt/b"}, 3, 10},
			"keep-last": {[]string{"3"}, 12, 24},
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
		"not YAML":             {"codec: 'zstd\n", "z.yaml:2: found unexpected end", ""},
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

func TestAFileThatEverybodyMayChangeIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "z.yaml")
	require.NoError(t, os.WriteFile(path, []byte("codec: zstd\n"), 0o644))
	_, err := Read(path, known)
	require.NoError(t, err)
	require.NoError(t, os.Chmod(path, 0o666))
	_, err = Read(path, known)
	require.ErrorContains(t, err, "is writable by all users")
}
