package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/restoretest"
)

// rollBack recovers the site in place, and opens the new Data.fs.
func (s *contentSite) rollBack(to filestorage.TID) {
	require.NoError(s.t, s.g.Close())
	s.run(0, "recover --in-place --at "+to.String())
	var err error
	s.g, err = fixtures.Open(s.data, fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
}

// pack backs up, packs to the last transaction, and backs up again.
func (s *contentSite) pack() {
	s.run(0, "backup")
	require.NoError(s.t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")
}

// storeDocs commits records, and gives /docs its first two items and some more.
func (s *contentSite) storeDocs(more []any, records ...fixtures.Record) filestorage.TID {
	entries := append([]any{"a.pdf", fileOID, "page", pageOID}, more...)
	return s.store(append(records, graphtest.SmallTree(docsOID, entries...))...)
}

// found returns the result of find, and a line for each match.
func (s *contentSite) found(arguments string) (rows []string, m inventory.Matches) {
	s.t.Helper()
	document, err := exec.Command("zodbrepl", strings.Fields(s.expand("find --json "+arguments))...).Output()
	require.NoError(s.t, err, "%s: %s", arguments, document)
	require.NoError(s.t, checkJSON("find", document))
	require.NoError(s.t, json.Unmarshal(document, &m))
	for _, item := range m.Items {
		row := item.Path
		if item.Removal != nil {
			row += " deleted"
		}
		if item.UndoneBy != nil {
			row += " undone"
		}
		rows = append(rows, row)
	}
	return rows, m
}

func ploneItem(oid filestorage.OID, uidDigit string, attributes ...any) fixtures.Record {
	uid := strings.Repeat(uidDigit, 32)
	return graphtest.Item(oid, append(attributes, "portal_type", "Any", "_plone.uuid", uid)...)
}

func TestFindListsWhatARollbackHasUndone(t *testing.T) {
	const kept, renamed, later, folder, tree, inner, brief, upload filestorage.OID = 10, 11, 12, 13, 14, 15, 16, 17
	s := newContentSite(t, "directory")
	to := s.storeDocs([]any{"x-kept", kept, "x-old", later, "y", renamed},
		graphtest.Item(kept), ploneItem(renamed, "1"), graphtest.Item(later))
	s.storeDocs([]any{"x-brief", brief, "x-kept", kept, "x-old", later, "y", renamed}, ploneItem(brief, "2"))
	undone := s.storeDocs([]any{"x-folder", folder, "x-old", later, "x-renamed", renamed},
		ploneItem(folder, "3", "_tree", tree), graphtest.SmallTree(tree, "x-inner", inner),
		ploneItem(inner, "4", "file", upload),
		graphtest.Item(upload, "filename", "scan.txt", "contentType", "text/plain", "size", 4, "data", "scan"))
	s.rollBack(to)
	s.storeDocs([]any{"x-kept", kept, "x-new", folder, "y", renamed, "z", later}, ploneItem(folder, "5"))

	for _, isPacked := range []bool{false, true} {
		if isPacked {
			s.pack()
		}
		rows, m := s.found("x-")
		require.Equal(t, []string{"/docs/x-kept", "/docs/x-new", "/docs/x-folder undone",
			"/docs/x-folder/x-inner undone", "/docs/x-renamed undone", "/docs/x-brief deleted undone"}, rows)
		require.Equal(t, to, m.Items[2].UndoneBy.To)
		require.Equal(t, undone, m.Items[2].UndoneBy.Undone)
		require.Contains(t, m.Items[3].RestoreCommand, "restore_item.py /docs/x-folder --at "+undone.String())
		require.Empty(t, m.Items[4].RestoreCommand, "the site has it under its earlier name")

		directory := t.TempDir()
		for _, item := range m.Items[2:] {
			command := exec.Command("sh", "-c", item.Command)
			command.Dir = directory
			out, err := command.CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		require.Len(t, restoretest.FileNames(t, directory), 4)
		require.Equal(t, "scan", string(s.read(filepath.Join(directory, "x-inner-f.txt"))))

		for _, arguments := range []string{strings.Repeat("4", 32), "inner /docs", "inner /docs/x-folder",
			"inner -r READ", "inner --since " + to.String(), "inner --at latest"} {
			rows, _ = s.found(arguments)
			require.Equal(t, []string{"/docs/x-folder/x-inner undone"}, rows, arguments)
		}
		for _, arguments := range []string{"inner /docs/page", "inner /docs/x-new", "inner --at " + to.String()} {
			rows, _ = s.found(arguments)
			require.Empty(t, rows, arguments)
		}
	}
	require.Regexp(t, `\n  undone with /docs/x-folder by a rollback at .*\n  moment `+undone.String()+
		"\n1 item found: 0 current, 0 deleted, 1 undone by a rollback\n", s.run(0, "find inner"))
}

func TestFindSearchesEachRollback(t *testing.T) {
	s := newContentSite(t, "directory")
	to := s.g.LastTID()
	first := s.storeDocs([]any{"x-first", filestorage.OID(10)}, graphtest.Item(10))
	s.rollBack(to)
	s.storeDocs([]any{"x-brief", filestorage.OID(10)}, graphtest.Item(10))
	s.storeDocs([]any{"x-second", filestorage.OID(11)}, graphtest.Item(11))
	s.pack()
	s.rollBack(to)

	rows, _ := s.found("x-")
	require.Equal(t, []string{"/docs/x-second undone", "/docs/x-brief deleted undone", "/docs/x-first undone"}, rows)
	rows, _ = s.found("page")
	require.Equal(t, []string{"/docs/page"}, rows)

	s.rollBack(first)
	rows, _ = s.found("x-")
	require.Equal(t, []string{"/docs/x-first", "/docs/x-second undone", "/docs/x-brief deleted undone"}, rows)
}

func TestFindSearchesAFolderThatTheUndoneWorkHadDeleted(t *testing.T) {
	s := newContentSite(t, "directory")
	to := s.g.LastTID()
	s.storeDocs([]any{"x", filestorage.OID(10)}, ploneItem(10, "1"))
	s.store(graphtest.Mapping(0))
	s.rollBack(to)

	rows, m := s.found("x /docs")
	require.Equal(t, []string{"/docs/x deleted undone"}, rows)
	require.Contains(t, m.Items[0].RestoreCommand, "restore_item.py /docs/x --at before:", "the site has the folder")
}

func TestFindSearchesTheJournalThatARollbackHasSetAside(t *testing.T) {
	s := newContentSite(t, "directory")
	to := s.g.LastTID()
	live := s.start("backup --live --increment-every 1h")
	untilJournalExists(t)
	added := s.addFile(20, "journal.pdf")
	s.untilShipped()
	live.stop(t, syscall.SIGKILL)
	require.NoError(t, os.Remove(s.data))
	s.rollBack(to)

	rows, m := s.found("journal")
	require.Equal(t, []string{"/docs/journal.pdf undone"}, rows)
	require.Equal(t, to, m.Items[0].UndoneBy.To)
	s.run(0, "dump /docs/journal.pdf -o journal.pdf --at "+m.Items[0].LastTID.String())
	require.Equal(t, added.content, s.read("journal.pdf"))
	require.Contains(t, s.run(0, "log"), "--at "+added.tid.String())
}

func TestFindSaysWhenItCannotSearchTheUndoneWork(t *testing.T) {
	s := newContentSite(t, "directory")
	require.NotContains(t, s.run(0, "find x --scratch missing"), "rollback")
	to := s.g.LastTID()
	s.storeDocs([]any{"x", filestorage.OID(10)}, graphtest.Item(10))
	s.rollBack(to)
	require.Contains(t, s.run(1, "find x --scratch missing"), "has undone cannot be searched")
	s.run(0, "find x --scratch missing --since 2200-01-01")

	s.run(0, "prune -r repo --keep-last 1")
	rows, _ := s.found("x")
	require.Equal(t, []string{"/docs/x undone"}, rows, "the target has it")

	require.NoError(t, os.Rename(s.dir, s.dir+".away"))
	require.Contains(t, s.run(1, "find x"), "only a copy that cannot be read may have it")
	require.NoError(t, os.Rename(s.dir+".away", s.dir))

	s.run(0, "prune -r READ --keep-last 1")
	require.Regexp(t, "0 items found\nnote: the work that the rollback of .* no backup has", s.run(0, "find x"))
}

func TestLogAndStatusMarkARollback(t *testing.T) {
	s := newContentSite(t, "directory")
	require.NotRegexp(t, "roll", s.run(0, "log")+s.run(0, "status"))
	to := s.store(graphtest.Item(pageOID, "title", "kept"))
	undone := s.store(graphtest.Item(pageOID, "title", "undone"))
	s.rollBack(to)

	whole := fmt.Sprintf(`rolled back to transaction %s \(.*\); --at %s reads the undone work`, to, undone)
	require.Regexp(t, `full, .*\n +`+whole, s.run(0, "log"))
	require.Regexp(t, `\nrollback +\d{4}-.* ago\): `+whole, s.run(0, "status"))
	require.NotContains(t, s.run(0, "check"), "roll")
	for _, command := range []string{"log", "status"} {
		document := s.run(0, command+" --json")
		require.NoError(t, checkJSON(command, []byte(document)))
		require.Regexp(t, `"rolled_back_to_tid": ?"`+to.String()+`",\s*"undone_tid": ?"`+undone.String(), document)
	}

	s.store(graphtest.Item(pageOID, "title", "later"))
	s.pack()
	require.Regexp(t, whole, s.run(0, "log"), "it reads a small backup")
	require.Equal(t, 1, strings.Count(s.run(0, "log"), "rolled back"))

	s.run(0, "prune -r repo --keep-last 2")
	require.Contains(t, s.run(0, "log"), "repo does not have the undone work")
	require.Contains(t, s.run(0, "status"), "rolled back; --at "+undone.String(), "the target has it")

	s.run(0, "prune -r repo --keep-last 1")
	s.run(0, "prune -r READ --keep-last 1")
	require.NotContains(t, s.run(0, "log")+s.run(0, "status"), "rolled back")
}
