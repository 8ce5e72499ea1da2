package config

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var settable = []string{"data", "repository", "targets", "key", "notify", "keep-within", "keep-monthly", "ping-run",
	"ping-watch"}

func TestSetChangesOneSettingAndKeepsTheComments(t *testing.T) {
	const db = "storages:\n  a:\n    data: /a # here\n"
	const commented = "# file\n\n# head\nkey: /k # line\n# foot\n\ntargets: # key\n  # first\n  - /x # item\n" +
		"storages:\n  # database\n  a: {data: /a} # flow\n# end\n"
	key := Change{"", "key", "/new"}
	for name, c := range map[string]struct {
		old    string
		change Change
		want   string // "": it is refused
	}{
		"all comments stay":     {commented, key, strings.Replace(commented, "/k", "/new", 1)},
		"a quoted value with #": {"notify: 'a # b' # c\n", Change{"", "notify", "x"}, "notify: x # c\n"},
		"a folded text":         {"notify: >\n  a\n  b &&\n    c\n", key, "notify: |\n  a b &&\n    c\nkey: /new\n"},
		"the same value":        {"key:   '/k'\r\n", Change{"", "key", "/k"}, "key:   '/k'\r\n"},
		"a member of a group": {"keep: {within: 14d, monthly: 12}\n", Change{"", "keep-within", "90d"},
			"keep: {within: 90d, monthly: 12}\n"},
		"beside a group": {"ping:\n  watch: u\n", Change{"", "ping-run", "https://h/x?a=1"},
			"ping:\n  watch: u\nping-run: https://h/x?a=1\n"},
		"above the databases and their comment": {"key: /k\n# all\n" + db, Change{"", "keep-within", "1d"},
			"key: /k\nkeep-within: 1d\n# all\n" + db},
		"in a database": {"key: /k\n" + db, Change{"a", "key", "/a.key"}, "key: /k\n" + db + "    key: /a.key\n"},
		"in a database in one line": {"storages:\n  a: {data: /a}\n", Change{"a", "key", "/k, l"},
			"storages:\n  a: {data: /a, key: '/k, l'}\n"},
		"a database keeps its own value": {db + "    key: /own\n", key, "key: /new\n" + db + "    key: /own\n"},
		"the only database": {"data: /a\nrepository: /r", Change{"main", "key", "/k"},
			"data: /a\nrepository: /r\nkey: /k\n"},
		"other values keep their spelling": {"keep-monthly: 012\nnotify: yes\ndata: \"1e3\"\n", key,
			"keep-monthly: 012\nnotify: yes\ndata: \"1e3\"\nkey: /new\n"},
		"a mark and CRLF": {"\ufeff# a\r\n# b\r\nkey: /k # c\r\n", key, "# a\n# b\nkey: /new # c\n"},
		"UTF-16":          {"\xff\xfe#\x00\xe9\x00\n\x00k\x00e\x00y\x00:\x00 \x00k\x00", key, "#é\nkey: /new\n"},
		"a text of several lines": {"notify: |\n  a\n  b\n# next\nkey: /k\n", Change{"", "notify", "c"},
			"notify: c\n# next\nkey: /k\n"},
		"a list": {"notify:\n- a\n- b\nkey: /k\n", Change{"", "notify", "c"}, "notify: c\nkey: /k\n"},
		"text stays text": {"key: /k", Change{"", "notify", `a: "$b" # ü`},
			"key: /k\nnotify: 'a: \"$b\" # ü'\n"},
		"a word of YAML":       {"key: /k", Change{"", "key", "null"}, "key: \"null\"\n"},
		"an alias is replaced": {"data: &d /d\nkey: *d\n", key, "data: &d /d\nkey: /new\n"},
		"a merged value is overridden": {"storages:\n  a: &a\n    key: /k\n  b:\n    <<: *a\n",
			Change{"b", "key", "/b"}, "storages:\n  a: &a\n    key: /k\n  b:\n    <<: *a\n    key: /b\n"},

		"another database would change": {"storages:\n  a: &a\n    key: /k\n  b: *a\n", Change{"a", "key", "/a"}, ""},
		"a merge would take the new setting": {"storages:\n  a: &a {data: /a}\n  b: {<<: *a}\n",
			Change{"a", "key", "/a"}, ""},
		"another setting would change": {"key: &k /k\ndata: *k\n", key, ""},
		"a file without settings":      {"# none\n", key, ""},
		"an unknown database":          {db, Change{"b", "key", "/k"}, ""},
		"an unknown setting":           {db, Change{"", "kee", "/k"}, ""},
		"an invalid file":              {"key: [\n", key, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Set([]byte(c.old), settable, c.change)
			require.Equal(t, c.want == "", err != nil, "%v", err)
			require.Equal(t, c.want, string(got))
		})
	}
}

func TestAppendChangesOneListOfOneDatabase(t *testing.T) {
	const head = "targets: [/all]\nstorages:\n  a:\n    targets: &a [/a]\n  b:\n    data: /b\n"
	file := func(text string) string { return head + "    " + strings.ReplaceAll(text, "\n", "\n    ") + "\n" }
	for before, after := range map[string]string{
		"targets: [/x] # the [copies]":     "targets: [/x, '/n, #1'] # the [copies]",
		"targets: []":                      "targets: ['/n, #1']",
		"targets: /x # one":                "targets: [/x, '/n, #1'] # one",
		"targets:\n  - /x\n  # or\n  - /y": "targets:\n  - /x\n  # or\n  - /y\n  - '/n, #1'",
		"targets: *a":                      "targets: [/a, '/n, #1']",
		"key: /k":                          "key: /k\ntargets: [/all, '/n, #1']",
		"targets: /x, /y":                  "",
		"targets: &t [/x]\nnotify: *t":     "",
	} {
		got, err := Append([]byte(file(before)), settable, "b", "targets", "/n, #1")
		if after == "" {
			require.Error(t, err, before)
			continue
		}
		require.NoError(t, err, before)
		require.Equal(t, file(after), string(got))
	}
}

func TestSetInFileKeepsTheLinkTheOwnerAndTheMode(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	require.NoError(t, os.WriteFile(file, []byte("key: /old\n"), 0o600))
	require.NoError(t, os.Chmod(file, 0o640))
	require.NoError(t, os.Symlink("file", link))
	_ = os.Chown(file, 0, 4711) // only root can
	before, err := os.Stat(file)
	require.NoError(t, err)

	require.ErrorContains(t, SetInFile(link, settable, Change{"", "key", "/new"}, Change{"b", "key", "/b"}), `"b"`)
	require.NoError(t, SetInFile(link, settable, Change{"", "keep-within", "1d"}))

	content, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "key: /old\nkeep-within: 1d\n", string(content))
	after, err := os.Stat(file)
	require.NoError(t, err)
	require.Equal(t, before.Mode(), after.Mode())
	require.Equal(t, before.Sys().(*syscall.Stat_t).Gid, after.Sys().(*syscall.Stat_t).Gid)
}
