package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
)

// editedSites has two Plone sites, and a named backup "before". After that, the account with the id "u7" and the login
// "eve" has changed /One/news/a and deleted /One/news/b. Then bob has changed /One/news/a and /Two/c, and deleted
// /One/d.
type editedSites struct {
	*contentSite
	first filestorage.TID // of these changes
}

func newEditedSites(t *testing.T) editedSites {
	const one, oneTree, two, twoTree, news, newsTree filestorage.OID = 10, 11, 12, 13, 14, 15
	const a, b, c, d, users, source, logins filestorage.OID = 16, 17, 18, 19, 20, 21, 22
	s := editedSites{contentSite: newContentSite(t, "directory")}
	commit := func(user string, records ...fixtures.Record) filestorage.TID {
		tid, err := s.g.Commit(user, "", records...)
		require.NoError(t, err)
		return tid
	}
	page := func(oid filestorage.OID, more ...any) fixtures.Record {
		return graphtest.Item(oid, append(more, "portal_type", "Document", "_plone.uuid", oid.String())...)
	}

	s.store(graphtest.Mapping(0, "Application", docsOID),
		graphtest.Item(docsOID, "One", one, "Two", two, "_objects",
			graphtest.Tuple{graphtest.Dict{"id", "One"}, graphtest.Dict{"id", "Two"}}),
		graphtest.Item(one, "portal_type", "Plone Site", "_tree", oneTree),
		graphtest.Item(two, "portal_type", "Plone Site", "_tree", twoTree),
		graphtest.SmallTree(oneTree, "acl_users", users, "d", d, "news", news), graphtest.SmallTree(twoTree, "c", c),
		graphtest.Item(users, "source_users", source), graphtest.Item(source, "_userid_to_login", logins),
		graphtest.SmallTree(logins, "u7", "eve"), page(news, "_tree", newsTree),
		graphtest.SmallTree(newsTree, "a", a, "b", b), page(a), page(b), page(c), page(d))
	s.run(0, "backup --name before")

	s.first = commit("One u7", page(a, "title", "Spam"))
	commit("One u7", graphtest.SmallTree(newsTree, "a", a))
	commit("bob", page(a, "description", "New"), page(c, "title", "New"))
	commit("bob", graphtest.SmallTree(oneTree, "acl_users", users, "news", news))
	return s
}

// list returns the result of ls in JSON.
func (s editedSites) list(arguments string) (l lsDocument) {
	document, err := exec.Command("zodbrepl", strings.Fields("ls --json "+arguments)...).Output()
	require.NoError(s.t, err, arguments)
	require.NoError(s.t, checkJSON("ls", document))
	require.NoError(s.t, json.Unmarshal(document, &l))
	return l
}

func TestAUserSelectsTheChangesOfOneAccountAlsoAfterAPack(t *testing.T) {
	s := newEditedSites(t)
	for range 2 {
		for _, name := range []string{"eve", "u7"} {
			shown := s.run(0, "ls --since name:before --user "+name)
			require.Regexp(t, `\n/One/news/a .*\n  changed by One eve, .*: title\n`, shown)
			require.Regexp(t, `\n/One/news/b .*\n  deleted by One eve`, shown)
			require.NotRegexp(t, "bob|description|no change that", shown)
			require.Contains(t, shown, "\n2 items changed")

			require.Regexp(t, `\n/One/news/b .*\n.*\n.*\n1 removal found`, s.run(0, "ls --deleted --user "+name))
			require.Len(t, s.list("--deleted --user "+name).Removed, 1)
		}

		row := s.list("/One/news/a --since name:before --user eve").Changed[0]
		require.Equal(t, []string{"One u7"}, row.Users)
		require.Equal(t, []string{"title"}, row.Changed)
		require.Equal(t, s.first, row.LastChange.TID)

		for _, line := range []string{"ls", "ls --deleted"} {
			shown := merged(t, line+" --since name:before --user ev")
			require.Contains(t, shown, `no change that was found is by the user "ev"; the changes are by: bob, eve`)
			require.NotContains(t, shown, "restore_item.py")
		}

		s.run(0, "backup")
		require.NoError(t, s.g.Pack(s.g.LastTID()))
	}

	require.Contains(t, s.run(2, "ls --user eve"), "needs --since or --deleted")
	require.Contains(t, s.run(2, "ls --deleted --user="), "--user is empty")
}

func TestAPeriodBeginsAtANamedBackup(t *testing.T) {
	s := newEditedSites(t)
	require.Len(t, s.list("--since name:before").Changed, 4)
	require.Contains(t, s.run(0, "show /One/news/a --history --since name:before"), s.first.String())
	require.Contains(t, s.run(6, "ls --since name:befor"), "did you mean --since name:before?")

	require.NoError(t, os.WriteFile("copy.fs", s.read(s.data), 0o600))
	require.Contains(t, s.run(2, "ls --since name:before -f copy.fs"), "needs a repository")
}

func TestAPeriodHasTheCommandsThatRevertIt(t *testing.T) {
	s := newEditedSites(t)
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")

	revert := " --revert --at before:" + s.first.String()
	for arguments, want := range map[string][]string{
		"":                                  {"/One" + revert, "/Two" + revert},
		"/Two":                              {"/Two" + revert},
		"/One/news":                         {"/One/news" + revert},
		"/One/news/b":                       {"/One/news/b" + revert},
		"--user eve":                        {"/One" + revert + " --user eve"},
		"/Two -r repo":                      {"/Two" + revert + ".* -r /"},
		"/Two --user eve":                   nil,
		"--at " + s.first.String():          nil,
		"--since " + s.g.LastTID().String(): nil,
		"--since 2001-01-01":                nil, // the sites are newer
		"--since " + (s.first - 1).String(): {"/One" + revert, "/Two" + revert},
	} {
		line := "--since name:before " + arguments
		commands := s.list(line).RevertCommands
		require.Len(t, commands, len(want), line)

		var stderr strings.Builder
		ls := exec.Command("zodbrepl", strings.Fields("ls "+line)...)
		ls.Stderr = &stderr
		stdout, err := ls.Output()
		require.NoError(t, err, line)
		require.NotContains(t, string(stdout), "restore_item.py", line)
		require.Equal(t, len(want), strings.Count(stderr.String(), "--revert"), line)
		for i, command := range commands {
			require.Regexp(t, `^zconsole run ZOPE.CONF \S+/restore_item.py `+want[i], command, line)
			require.Contains(t, stderr.String(), "\n  "+command+"\n", line)
		}
	}
	require.NotContains(t, s.run(1, "ls -f "+s.data+" --since "+(s.first-1).String()), "--revert", "no earlier state")
}

func TestTheWorkInASavedFileIsNotOfferedForReverting(t *testing.T) {
	s := newFailedSite(t, "directory")
	before := s.store(graphtest.Mapping(0, "Application", docsOID), graphtest.Item(docsOID, "_tree", ploneTreeOID+10),
		graphtest.SmallTree(ploneTreeOID+10, "Plone", pageOID), graphtest.Item(pageOID, "portal_type", "Plone Site"))
	s.store(graphtest.Item(pageOID, "portal_type", "Plone Site", "title", "Lost"))
	require.Contains(t, merged(t, "ls --since "+before.String()), "--revert")

	s.goOn(false)
	_, saved := s.rejoin("")
	shown := merged(t, "ls --since "+before.String()+" -f "+saved)
	require.Contains(t, shown, "1 item changed")
	require.NotContains(t, shown, "--revert")
}
