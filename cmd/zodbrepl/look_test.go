package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

// contentSite has /docs with a file and a page, and a configuration with a target.
type contentSite struct {
	*offsite
	g    *fixtures.Grower
	file blob.ID
}

const docsOID, fileOID, pageOID, blobOID filestorage.OID = 1, 2, 3, 4

func newContentSite(t *testing.T, kind string) *contentSite {
	s := &contentSite{offsite: newOffsite(t, kind)}
	require.NoError(t, os.Remove(s.data))
	var err error
	s.g, err = fixtures.Create(s.data, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	t.Cleanup(func() { s.g.Close() })
	s.file = blob.ID{OID: blobOID, TID: restoretest.CommitBlobs(t, s.g, s.blobs, blobOID)}
	s.store(graphtest.Mapping(0, "docs", docsOID), graphtest.SmallTree(docsOID, "a.pdf", fileOID, "page", pageOID),
		graphtest.Item(fileOID, "_blob", blobOID), graphtest.Item(pageOID, "title", "A title"))
	s.configure("targets: ['READ']\nscratch: " + t.TempDir())
	s.run(0, "backup")
	return s
}

func (s *contentSite) store(records ...fixtures.Record) filestorage.TID {
	tid, err := s.g.Commit("editor\x1b[2J", "", records...)
	require.NoError(s.t, err)
	return tid
}

func TestAConfiguredSiteIsLookedIntoLiveAndFromEachCopy(t *testing.T) {
	s := newContentSite(t, "encrypted directory")
	s.run(0, "backup --name saved")
	removal := s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	before := " --at before:" + removal.String()
	for _, line := range []string{"ls /docs", "ls /docs" + before, "ls --at name:saved", "ls --deleted",
		"show /docs/page",
		"show --oid 3 --history", "show --path /docs --referrers", "du --since yesterday", "dump /docs/a.pdf -o out"} {
		out := s.run(0, line+" --json --scratch missing")
		require.NoError(t, checkJSON(strings.Fields(line)[0], []byte(out)), line)
		require.Contains(t, out, `a/Data.fs"`)
	}
	require.Equal(t, restoretest.BlobContent(s.file), s.read("out/a.pdf"))
	require.Contains(t, s.run(2, "dump /docs/a.pdf -o out"), "exists already")
	require.Contains(t, s.run(1, "ls /docs/a.pdf --at now"), before)
	require.Contains(t, s.run(1, "dump /docs/b.pdf -o out"), `"a.pdf"`)
	require.Contains(t, s.run(2, "du --since last tuesday"), "a value with spaces needs quotes")
	require.Contains(t, s.run(2, "du --since yesterday 14:00"), "may belong to the value of --since")

	require.NoError(t, os.RemoveAll("repo"))
	require.NotContains(t, s.run(0, "ls /docs --scratch missing"), "a.pdf")
	require.Contains(t, s.run(0, "ls /docs --scratch missing"+before), "a.pdf")
	require.NoError(t, s.g.Pack(removal))
	require.NoError(t, os.RemoveAll(s.blobs))
	require.Contains(t, s.run(1, "dump /docs/a.pdf -o again.pdf"), "1 file verified", "repo may have had a later one")
	require.Equal(t, s.read("out/a.pdf"), s.read("again.pdf"))
}

func TestNamesStayTextAndTheirCommandsWork(t *testing.T) {
	s := newContentSite(t, "directory")
	for i, name := range []string{"$(touch x) 'a'", "\x1b[2J\n50%", "-o", "a/b ", "\u202eevil", "DIR"} {
		oid := filestorage.OID(10 + i)
		s.store(graphtest.SmallTree(docsOID, name, oid),
			graphtest.Item(oid, "title", name, name, 1, "__parent__", docsOID))
		for _, line := range []string{"ls /docs", "du", "du --by user", "show /docs --history", "ls --deleted",
			"show --oid " + oid.String(), "show --referrers --oid " + oid.String()} {
			require.NotRegexp(t, "\x1b|\u202e|\n50", s.run(0, line))
		}
		if i == 3 {
			s.run(0, "backup")
			require.NoError(t, s.g.Pack(s.g.LastTID()))
			s.run(0, "backup")
		}
	}
	s.store(graphtest.SmallTree(docsOID))
	commands := s.jsonCommands("ls --deleted")
	out, err := exec.Command("sh", "-ec", "cd out\n"+strings.Join(commands, "\n")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Len(t, restoretest.FileNames(t, "out"), 8)
	require.Contains(t, string(out), "set __parent__ of /docs/-o to /docs\n")
	require.Contains(t, string(out), "If this object still exists in the site, make a backup and delete it")
}

func TestAHugeFolderIsOneDocument(t *testing.T) {
	s := newContentSite(t, "directory")
	var entries []any
	for i := range 5001 {
		entries = append(entries, i, pageOID)
	}
	for _, n := range []int{0, 5001} {
		s.store(graphtest.SmallTree(docsOID, entries[:2*n]...))
		var l lsDocument
		require.NoError(t, json.Unmarshal([]byte(s.run(0, "ls /docs --json")), &l))
		require.Equal(t, []any{n, "/docs"}, []any{len(l.Items), l.Path})
	}
}

func TestDamageIsNamedByItsPath(t *testing.T) {
	s := newContentSite(t, "directory")
	const page, file = "oid 0000000000000003 is /docs/page\n", "oid 0000000000000004 is a part of /docs/a.pdf\n"
	require.NoError(t, s.g.Close())
	named := func(want string, checks ...string) {
		for _, line := range checks {
			require.Contains(t, s.run(4, line), want, line)
			require.Contains(t, s.run(4, line+" --json"), `"damaged_objects"`, line)
		}
		require.Contains(t, s.run(0, "repair"), want)
	}
	spoil := func(offset int) {
		data := s.read(s.data)
		data[bytes.Index(data, graphtest.Item(pageOID, "title", "A title").Data)+offset] = 0xff
		require.NoError(t, os.WriteFile(s.data, data, 0o600))
	}
	spoil(2)
	named(page, "check-fs --objects", "verify")
	spoil(-9) // in the header
	named(page, "check-fs", "verify")
	require.NoError(t, os.Remove(filepath.Join(s.blobs, filestorage.Bushy.Path(s.file.OID, s.file.TID))))
	require.Contains(t, s.run(6, "verify"), file)
	named(file, "check-fs --objects")
	require.NoError(t, os.Remove(filepath.Join("repo", blob.Store.Path(s.file.OID, s.file.TID))))
	require.Contains(t, s.run(6, "verify -r repo"), file)
	named(file)
}

func TestTheCommandForAnItemOfARenamedFolderExportsThatItem(t *testing.T) {
	s := newContentSite(t, "directory")
	s.store(graphtest.Mapping(0, "docs", docsOID, "old", filestorage.OID(9)), graphtest.Mapping(9, "page", fileOID))
	s.store(graphtest.SmallTree(docsOID, "a.pdf", fileOID))
	s.store(graphtest.Mapping(0, "old", docsOID, "older", filestorage.OID(9)))
	line := regexp.MustCompile(`zodbrepl (export .*)`).FindStringSubmatch(s.run(0, "ls --deleted"))[1]
	require.Contains(t, s.run(0, line), "(oid 0x3,")
	require.Contains(t, s.run(2, "dump /old/a.pdf -o repo"), "in the repository itself")
}

func TestAResultHasContentFirstAndLoginsInPlaceOfUUIDs(t *testing.T) {
	const id = "0123456789abcdef0123456789abcdef"
	const site, tree, users, source, logins filestorage.OID = 10, 11, 12, 13, 14
	s := newContentSite(t, "directory")
	_, err := s.g.Commit("Plone "+id, "", graphtest.Mapping(0, "Application", docsOID),
		graphtest.Item(docsOID, "Plone", site), graphtest.Item(site, "_tree", tree),
		graphtest.SmallTree(tree, "acl_users", users, "welcome", pageOID),
		graphtest.Item(pageOID, "portal_type", "Document"), graphtest.Item(users, "source_users", source),
		graphtest.Item(source, "_userid_to_login", logins), graphtest.SmallTree(logins, id, "anna"))
	require.NoError(t, err)

	require.NoError(t, checkJSON("ls", []byte(s.run(0, "ls /Plone --json"))))
	for line, want := range map[string]string{
		"ls /Plone":                     `(?s)\nwelcome .* Plone anna.*\nacl_users `,
		"show /Plone/welcome --history": `(?s)by Plone anna.* Plone anna `,
		"du --by user":                  ` Plone anna`,
	} {
		tty, shown := terminal(t)
		code := run(strings.Fields("zodbrepl "+line+" -f "+s.data), tty, &bytes.Buffer{})
		text := shown()
		require.Zero(t, code, text)
		require.Regexp(t, want, text)
		require.NotContains(t, text, id)
		require.Regexp(t, want, s.run(0, line+" -f "+s.data), "in a pipe")
	}
}
