package config

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEverySpellingOfAFileIsTheSameDatabase(t *testing.T) {
	for _, content := range []string{
		"data: /d\nrepository: /r\n",
		"\ufeffdata: /d\r\nrepository:\t/r\r\n",
		"storages:\n  a: &a {data: /a, repository: /r}\n  main: {<<: *a, data: /d}\n",
		"storages:\n  a: &a {data: /d}\n  b: &b {<<: *a, data: /b, repository: /r}\n  main: {<<: [*a, *b]}\n",
		"storages:\n  a: {targets: &r /r}\n  main: {data: /d, repository: [*r]}\n",
	} {
		f, err := Parse("z.yaml", []byte(content), known)
		require.NoError(t, err, content)
		s := f.Storages[len(f.Storages)-1]
		require.Equal(t, "main[/d] [/r]",
			fmt.Sprint(s.Name, s.Settings["data"].Values, s.Settings["repository"].Values))
	}
	for _, content := range []string{"codec: zstd", "repository: /r", "data: /d\nrepository: /r\nstorages: {}"} {
		f, err := Parse("z.yaml", []byte(content), known)
		require.NoError(t, err)
		require.Empty(t, f.Storages, content)
	}
}

func TestAnErrorOfYAMLOrOfAMergeIsReported(t *testing.T) {
	doubling := "storages:\n  d0: &d0 {}\n"
	for i := range 60 {
		doubling += fmt.Sprintf("  d%d: &d%[1]d {<<: [*d%d, *d%[2]d]}\n", i+1, i)
	}
	for content, want := range map[string]string{
		"storages:\n\tmain:\n\t\tdata: /d\n": "z.yaml: yaml: line 2:",
		"storages: {a: &a {<<: *a}}":         "merges itself",
		"codec\u00a0: zstd":                  `z.yaml:1:1: there is no setting codec\u00a0`,
		"<<: text":                           "not a map",
		doubling:                             "more than 200000 values",
	} {
		_, err := Parse("z.yaml", []byte(content), known)
		require.ErrorContains(t, err, want)
	}
}

func TestAPathIsExpandedUnlessItExists(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, value := range map[string]string{"HOME": "/h", "A": "a", "B": "${A}", "EMPTY": ""} {
		t.Setenv(name, value)
	}
	check := func(cases map[string]string) {
		for path, want := range cases {
			got, err := ExpandPath(path)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	}
	check(map[string]string{"~": "/h", "~/${A}/x${A}": "/h/a/xa", "${B}": "${A}", "$A/~": "$A/~", "~x.fs": "~x.fs",
		"sftp://h/~/${A}": "sftp://h/~/${A}"})
	for path, want := range map[string]string{"${EMPTY}/x": "EMPTY is empty", "${A": "${NAME}", "${A:-x}": "default",
		"~no such user/x": "home directory", strings.Repeat("${A}", 5000): "4096 bytes"} {
		_, err := ExpandPath(path)
		require.ErrorContains(t, err, want)
	}
	require.NoError(t, os.MkdirAll("~/${A}", 0o755))
	check(map[string]string{"~/${A}/Data.fs": "~/${A}/Data.fs"})
}

func TestACommaSeparatesOnlyBeforeAFullPathOrAURL(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("x,/y", 0o755))
	for text, want := range map[string]string{
		"/a,/b": "/a|/b", "/a, /b,": "/a|/b", ",/a,,/b": "/a|/b", "/a,b,~/c": "/a,b|~/c", "a,${B}": "a|${B}",
		"sftp://h/a,sftp://i/b": "sftp://h/a|sftp://i/b", "s3://b/x,": "s3://b/x",
		"a,b": "a,b", "/a, b": "/a, b", "sftp://h/a, b": "sftp://h/a, b", " a ": " a ", ",": ",",
		"x,/y": "x|/y", // although it exists
	} {
		require.Equal(t, want, strings.Join(SplitPlaces(text), "|"))
	}
}

func TestTheNullDeviceIsAnEmptyConfiguration(t *testing.T) {
	file, err := Read(os.DevNull, nil)
	require.NoError(t, err)
	require.Empty(t, file.Storages)
}
