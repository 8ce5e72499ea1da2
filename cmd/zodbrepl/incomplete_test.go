package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
)

// requirePartial runs a command whose answer must be incomplete by its exit code and by its JSON.
func (s *offsite) requirePartial(code int, line, problem string) {
	s.t.Helper()
	var stdout, stderr bytes.Buffer
	args := strings.Fields(s.expand("zodbrepl " + line + " --json"))
	require.Equal(s.t, code, runUntil(s.t.Context(), args, &stdout, &stderr), "%s: %s", line, &stderr)
	require.NoError(s.t, checkJSON(args[1], stdout.Bytes()), line)

	var result struct {
		IsPartial bool `json:"is_partial"`
		OK        bool
	}
	require.NoError(s.t, json.Unmarshal(stdout.Bytes(), &result), line)
	require.True(s.t, result.IsPartial && !result.OK, line)
	require.Contains(s.t, stdout.String(), problem, line)
	require.Contains(s.t, stderr.String(), problem, line)
}

func TestVerifyFailsForEachPartOfTheSiteThatIsGone(t *testing.T) {
	s := newContentSite(t, "directory")
	for _, path := range []string{s.data, s.blobs, s.dir} {
		require.NoError(t, os.Rename(path, "away"))
		s.requirePartial(1, "verify", path)
		s.requirePartial(1, "verify --quick", path)
		require.NoError(t, os.Rename("away", path))
		s.run(0, "verify")
	}
}

func TestASearchWithoutOneOfTheCopiesIsIncomplete(t *testing.T) {
	s := newContentSite(t, "directory")
	since := " --since " + s.g.LastTID().String()
	s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	s.store(graphtest.Item(pageOID, "title", "Second"))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")
	searches := []string{"find pdf", "ls --deleted", "ls" + since, "show /docs/page --history"}

	s.configure("targets: ['READ']\nfrom: " + t.TempDir() + "/not-yet\nscratch: " + t.TempDir())
	for _, line := range searches {
		s.run(0, line)
	}

	require.NoError(t, os.Rename(s.dir, "away"))
	for _, line := range searches {
		s.requirePartial(1, line, "was not searched")
	}
	s.run(0, "show /docs/page")
	s.run(0, "dump /docs/a.pdf -o a.pdf") // its deletion is known, so no copy has a later state
}

func TestALastStateThatAnotherCopyMayOutdateIsIncomplete(t *testing.T) {
	s := newContentSite(t, "directory")
	s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	require.NoError(t, os.RemoveAll(s.data+".old")) // so no backup has the deletion
	s.run(0, "backup")

	require.NoError(t, os.Rename(s.dir, "away"))
	for _, line := range []string{"show /docs/a.pdf", "dump /docs/a.pdf -o a.pdf", "export /docs/a.pdf -o a.zexp"} {
		s.requirePartial(1, line, "was not searched")
	}
}

func TestAnAnswerFromTheBackupsOfAnUnreadableDataFsIsIncomplete(t *testing.T) {
	s := newContentSite(t, "directory")
	restoretest.Overwrite(t, s.data, 0, []byte("junk"))
	for _, line := range []string{"ls /docs", "show /docs/page", "du", "export /docs/page -o a.zexp"} {
		s.requirePartial(1, line, "not a FileStorage file")
		s.run(0, line+" --at latest")
	}
}

func TestKnownDamageOfDataFsNeverPassesForContent(t *testing.T) {
	s := newContentSite(t, "directory")
	restoretest.Overwrite(t, s.data, int64(bytes.LastIndex(s.read(s.data), []byte("A title"))), []byte("X"))
	s.run(4, "verify")

	const dump = "dump /docs/page --field title -o "
	s.run(0, dump+"intact")
	require.Equal(t, "A title", string(s.read("intact")), "the backups have every transaction")
	s.requirePartial(4, dump+"typed -f "+s.data, "damaged")
	s.requirePartial(4, "show /docs/page", "damaged")
	s.requirePartial(4, "export /docs/page -o a.zexp -f "+s.data, "damaged")

	s.store(graphtest.Item(fileOID, "_blob", blobOID, "title", "Later"))
	s.requirePartial(4, dump+"live", "damaged")
	s.run(0, dump+"latest --at latest")
	require.Equal(t, "A title", string(s.read("latest")))

	s.g.Close()
	s.run(0, "repair")
	s.run(0, dump+"repaired")
}

func TestAConfiguredExportHasTheStateThatShowHas(t *testing.T) {
	s := newContentSite(t, "directory")
	s.store(graphtest.Item(pageOID, "title", "Edited since the backup"))
	require.Contains(t, s.run(0, "show /docs/page"), "Edited since")

	s.run(0, "export /docs/page -o now.zexp")
	require.Contains(t, string(s.read("now.zexp")), "Edited since")
	s.run(0, "export /docs/page -o backup.zexp --at latest")
	require.Contains(t, string(s.read("backup.zexp")), "A title")
}

func TestAnExportThatZODBCannotImportFails(t *testing.T) {
	s := newContentSite(t, "directory")
	weak := graphtest.Raw("](X\x01\x00\x00\x00wC\x08\x00\x00\x00\x00\x00\x00\x00\x02\x85eQ")
	s.store(graphtest.Item(pageOID, "weak", weak))
	s.run(0, "backup")

	s.requirePartial(1, "export /docs/page --dry-run", "cannot import")
	s.requirePartial(1, "export /docs/page -o a.zexp", "cannot import")
	require.FileExists(t, "a.zexp")
}
