package main

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/filestorage"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/restore/browse/export"
	"zodbrepl/restore/browse/graph/graphtest"
)

func TestAConfiguredExportNeedsNoBackupFirst(t *testing.T) {
	s := newContentSite(t, "directory")
	exported := func(line string) (res export.Result) {
		out := s.run(0, "export --json --dry-run --log-format json "+line)
		require.NoError(t, json.Unmarshal([]byte(out[lastDocument(out):]), &res), out)
		return res
	}
	s.store(graphtest.SmallTree(docsOID, "a.pdf", fileOID, "new", filestorage.OID(9)), graphtest.Item(9))
	removal := s.store(graphtest.SmallTree(docsOID, "new", filestorage.OID(9)))

	res := exported("--removed-in " + removal.String())
	require.Equal(t, []any{"/docs/a.pdf", "", int64(1)}, []any{res.Path, res.Data, res.VerifiedBlobs})
	require.NotEmpty(t, res.Chain)
	require.Regexp(t, `from [^ ]*Data.fs\n0 of 1 object and 0 of 0 blobs verified`,
		s.run(0, "export /docs/new -o new.zexp"))
	require.NotContains(t, s.run(0, "export /docs/new -o new.zexp"), "make a backup and export again")
	require.NotContains(t, s.run(0, "export /docs/new -o new.zexp -f "+s.data), "verified")
	s.run(1, "export /docs/new -o new.zexp --at latest")
	s.run(1, "export /docs/new -o new.zexp -r repo")

	require.NoError(t, os.RemoveAll("repo"))
	require.Equal(t, s.dir, exported("/docs/a.pdf").Repository)
	require.NotEmpty(t, exported("/docs/new").Data)

	s.configure("scratch: " + t.TempDir())
	for range 2 { // without a repository, and with an empty one
		for _, line := range []string{"/docs/new", "/docs/new --at now", "--removed-in " + removal.String()} {
			require.NotEmpty(t, exported(line).Data, line)
		}
		require.NoError(t, os.RemoveAll(s.dir))
		require.NoError(t, os.MkdirAll("repo", 0o700))
	}
}

func TestTheImportFormIsAtTheLaterPathThatWasGiven(t *testing.T) {
	const application = filestorage.OID(9)
	s := newContentSite(t, "directory")
	s.store(graphtest.Mapping(0, "Application", application), graphtest.Item(application, "docs", docsOID))
	s.store(graphtest.SmallTree(docsOID, "a.pdf", fileOID))
	s.store(graphtest.Item(application, "papers", docsOID))

	require.Contains(t, s.run(0, "export /papers/page -o page.zexp"), "open /papers/manage_importExportForm")
}

// lastDocument returns where the result begins in an output that has lines of a log before it.
func lastDocument(out string) int { return max(strings.Index(out, "{\n"), 0) }

func TestASearchNamesTheOptionThatOpensACopy(t *testing.T) {
	s := newContentSite(t, "encrypted directory")
	s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.run(0, "backup")
	s.configure("scratch: " + t.TempDir())
	s.run(0, "prune --keep-last 1")

	bucket := s3test.StartMemory(t).URL("site")
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")

	spellingFirst := regexp.MustCompile(`(?s)spelling.*to read `)
	for target, option := range map[string]string{
		"targets: ['WRITE']":          "--key",
		"targets: ['" + bucket + "']": "set AWS_ACCESS_KEY_ID",
		"targets: ['sftp://localhost/x']\nssh-command: " + t.TempDir() + "/missing": "--ssh-command",
	} {
		s.configure(target + "\nscratch: " + t.TempDir())
		for line, isMissing := range map[string]bool{"dump /docs/a.pdf -o a": true, "find a.pdf": false,
			"export /docs/a.pdf -o a.zexp": true, "show /docs/a.pdf --history": true, "show /docs --history": false,
			"ls --deleted": false} {
			out := s.run(1, line)
			require.Contains(t, out, option, line)
			require.NotContains(t, out, "with -r", line)
			require.Equal(t, isMissing, spellingFirst.MatchString(out), out)
		}
	}

	s.configure("targets: ['WRITE']\nscratch: " + t.TempDir())
	require.Contains(t, s.run(1, "dump /docs/page/title -o a"), "dump --field")
	require.Contains(t, s.run(1, "ls --deleted --key keys/recovery.key --scratch missing"), "--scratch DIR")
	s.run(0, "export /docs/a.pdf -o a.zexp --key keys/recovery.key")
	require.NoError(t, os.RemoveAll("repo"))
	require.NoError(t, os.Remove(s.data))
	require.Contains(t, s.run(1, "dump /docs/page -o a"), "--key")
}

func TestASealedCopyIsReportedOnlyForAChainThatIsNeeded(t *testing.T) {
	s := newContentSite(t, "encrypted directory")
	for _, members := range [][]any{{"page", pageOID}, nil} {
		s.store(graphtest.SmallTree(docsOID, members...))
		s.run(0, "backup")
		require.NoError(t, s.g.Pack(s.g.LastTID()))
		s.run(0, "backup")
	}
	sealed := "targets: ['WRITE']\nscratch: " + t.TempDir()
	s.configure(sealed)
	for line, code := range map[string]int{"show /docs/typo": 1, "export /docs/typo -o a.zexp": 1, "ls --deleted": 0} {
		require.NotContains(t, s.run(code, line), "key", line)
	}

	s.configure("scratch: " + t.TempDir())
	s.run(0, "prune --keep-last 2")
	s.configure(sealed)
	require.NotContains(t, s.run(0, "show /docs/page"), "key")
	require.Regexp(t, "(?s) was not searched .*next: .*--key", s.run(1, "ls --deleted"))
	require.Contains(t, s.run(1, "show /docs/a.pdf"), "--key")
}

func TestASealedJournalIsUnknownOnlyIfItHasLaterTransactions(t *testing.T) {
	const warning = "it is not known whether another copy has more"
	s := newContentSite(t, "encrypted directory")
	s.configure("targets: ['WRITE']\nscratch: " + t.TempDir())
	require.NoError(t, os.CopyFS("behind", os.DirFS("repo")))
	live := s.start("backup --live")
	until(t, "a journal", func() bool { return app.IsPresent("repo/journal") })
	s.store(graphtest.Item(pageOID, "title", "Second"))
	until(t, "both journals have the commit", func() bool {
		return s.hasTitle("repo", "Second") && s.hasTitle("READ", "Second")
	})

	later := " --at " + time.Now().Add(time.Second).UTC().Format(time.RFC3339)
	require.NotContains(t, s.run(0, "dump /docs/a.pdf -o a"+later), warning)
	require.NotContains(t, s.run(0, "export /docs/a.pdf -o a.zexp"+later), warning)
	require.Contains(t, s.run(0, "export /docs/a.pdf -o a.zexp --storage main -r behind"+later), warning)
	s.stop(live)
}

func (s *contentSite) hasTitle(repository, title string) bool {
	var res struct{ Item struct{ Title string } }
	out := s.run(0, "show /docs/page --json --log-format json --scratch . -r "+repository)
	return json.Unmarshal([]byte(out[lastDocument(out):]), &res) == nil && res.Item.Title == title
}
