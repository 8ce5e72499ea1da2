package config

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var settable = []string{"data", "repository", "key", "notify", "keep-within", "keep-monthly", "ping-run", "ping-watch"}

func TestSetChangesOneSettingAndNoOtherByte(t *testing.T) {
	const db = "storages:\n  a:\n    data: /a # here\n"
	for name, c := range map[string]struct {
		old    string
		change Change
		want   string // "": it is refused
	}{
		"a value keeps its comment": {"key: /old  # why\n" + db, Change{"", "key", "/new"}, "key: /new  # why\n" + db},
		"a quoted value with #":     {"notify: 'a # b' # c\n", Change{"", "notify", "x"}, "notify: x # c\n"},
		"a value with a comma":      {"notify: a, b # c\n", Change{"", "notify", "x"}, "notify: x # c\n"},
		"the same value":            {"key: '/k'\n", Change{"", "key", "/k"}, "key: '/k'\n"},
		"a member of a group": {"keep: {within: 14d, monthly: 12}\n", Change{"", "keep-within", "90d"},
			"keep: {within: 90d, monthly: 12}\n"},
		"beside a group": {"ping:\n  watch: u\n", Change{"", "ping-run", "https://h/x?a=1"},
			"ping:\n  watch: u\nping-run: https://h/x?a=1\n"},
		"above the databases and their comment": {"key: /k\n\n# all\n" + db, Change{"", "keep-within", "1d"},
			"key: /k\n\nkeep-within: 1d\n# all\n" + db},
		"in a database": {"key: /k\n" + db, Change{"a", "key", "/a.key"},
			"key: /k\nstorages:\n  a:\n    key: /a.key\n    data: /a # here\n"},
		"in a database in one line": {"storages:\n  a: {data: /a}\n", Change{"a", "key", "/k"},
			"storages:\n  a: {key: /k, data: /a}\n"},
		"a database keeps its own value": {db + "    key: /own\n", Change{"", "key", "/k"},
			"key: /k\n" + db + "    key: /own\n"},
		"the only database": {"data: /a\nrepository: /r", Change{"main", "key", "/k"},
			"data: /a\nrepository: /r\nkey: /k\n"},
		"a file with only comments": {"# none\n", Change{"", "key", "/k"}, "# none\nkey: /k\n"},
		"CRLF": {"key: /k\r\n", Change{"", "keep-within", "1d"},
			"key: /k\r\nkeep-within: 1d\r\n"},
		"a text of several lines": {"notify: |\n  a\n  b\n# next\nkey: /k\n", Change{"", "notify", "c"},
			"notify: \"c\"\n# next\nkey: /k\n"},
		"a list": {"notify:\n- a\n- b\nkey: /k\n", Change{"", "notify", "c"}, "notify:\n  \"c\"\nkey: /k\n"},
		"text stays text": {"", Change{"", "notify", "a: \"$b\"\nkey: /x # ü"},
			`notify: "a: \"$b\"\nkey: /x # ü"` + "\n"},
		"a word of YAML": {"", Change{"", "key", "null"}, "key: \"null\"\n"},
		"a merged value is overridden": {"storages:\n  a: &a\n    key: /k\n  b:\n    <<: *a\n",
			Change{"b", "key", "/b"}, "storages:\n  a: &a\n    key: /k\n  b:\n    key: /b\n    <<: *a\n"},

		"another database would change": {"storages:\n  a: &a\n    key: /k\n  b: *a\n", Change{"a", "key", "/a"}, ""},
		"an unknown database":           {db, Change{"b", "key", "/k"}, ""},
		"an unknown setting":            {db, Change{"", "kee", "/k"}, ""},
		"an invalid file":               {"key: [\n", Change{"", "key", "/k"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Set([]byte(c.old), settable, c.change)
			require.Equal(t, c.want == "", err != nil, "%v", err)
			require.Equal(t, c.want, string(got))
		})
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
