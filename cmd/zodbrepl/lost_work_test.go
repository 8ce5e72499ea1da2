package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/lostwork"
	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/incremental/blob"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/browse/timeline"
	"zodbrepl/restore/restoretest"
)

// failedSite is a contentSite whose standby in b/ was promoted, without the last commits: they have added an upload,
// given a.pdf a title, and deleted the page.
type failedSite struct {
	*contentSite
	upload blob.ID
}

const oddName = "-$(touch x) 'a'\x1b[2J\n50%"

func newFailedSite(t *testing.T, kind string) *failedSite {
	s := &failedSite{contentSite: newContentSite(t, kind)}
	s.configure("targets: ['READ']\nfrom: 'READ'\nscratch: " + t.TempDir())
	s.store(graphtest.Item(pageOID, "title", "A page")) // a revision for a pack to remove
	s.run(0, "backup")
	s.run(0, "watch B --from READ --once")
	s.run(0, "promote --data b/Data.fs")
	require.NoError(t, os.CopyFS("b/repo", os.DirFS("repo"))) // so that a delta follows, also in an encrypted target
	s.run(0, "backup B -r b/repo --target READ")

	s.upload = blob.ID{OID: 11, TID: restoretest.CommitBlobs(t, s.g, s.blobs, 11)}
	s.store(graphtest.SmallTree(docsOID, oddName, filestorage.OID(10), "a.pdf", fileOID),
		graphtest.Item(10, "_blob", s.upload.OID, "title", oddName, "__parent__", docsOID),
		graphtest.Item(fileOID, "_blob", blobOID, "title", "Contract"))
	return s
}

// goOn lets the new master delete everything, and back up.
func (s *failedSite) goOn(packs bool) {
	g, err := fixtures.Open("b/Data.fs", fixtures.Options{NoSync: true})
	require.NoError(s.t, err)
	tid, err := g.Commit("other", "", graphtest.SmallTree(docsOID))
	require.NoError(s.t, err)
	if packs {
		require.NoError(s.t, g.Pack(tid))
	}
	require.NoError(s.t, g.Close())
	s.run(0, "backup B -r b/repo --target READ")
}

// rejoin returns the report and the saved file.
func (s *failedSite) rejoin(options string) (report, saved string) {
	s.g.Close()
	report = s.run(0, "rejoin "+options)
	listings, err := filepath.Glob(s.data + ".diverged-*.txt")
	require.NoError(s.t, err)
	require.Len(s.t, listings, 1)
	return report, strings.TrimSuffix(listings[0], ".txt")
}

func itemCommands(report string) []string {
	return regexp.MustCompile(`(?m)^  zodbrepl .*`).FindAllString(report, -1)
}

// requireWork runs the commands of all items in a shell.
func (s *failedSite) requireWork(commands []string) {
	s.t.Helper()
	report := strings.Join(commands, "\n")
	shell := exec.Command("sh", "-ec", report)
	shell.Dir = s.t.TempDir()
	out, err := shell.CombinedOutput()
	require.NoError(s.t, err, "%s\n%s", report, out)
	require.Len(s.t, restoretest.FileNames(s.t, shell.Dir), 5, report)

	upload, file := string(restoretest.BlobContent(s.upload)), string(restoretest.BlobContent(s.file))
	for pattern, want := range map[string]string{"*-a": upload, "*-a.zexp": upload, "a-2.pdf": file,
		"a.pdf-2.zexp": file, "page-3.zexp": "A page"} {
		found, _ := filepath.Glob(filepath.Join(shell.Dir, pattern))
		require.Len(s.t, found, 1, pattern)
		require.Contains(s.t, string(s.read(found[0])), want, pattern)
	}
}

func TestTheCommandsOfARejoinGetTheLostWorkOutAlsoAfterAPack(t *testing.T) {
	for i, c := range []struct{ name, kind, options string }{
		{"with a configuration", "directory", ""},
		{"with paths and a key", "encrypted directory", "A --from READ"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if i > 0 {
				testkit.Long(t, "it starts many processes")
			}
			s := newFailedSite(t, c.kind)
			s.goOn(false)
			require.NoError(t, s.g.Close())
			torn := append(s.read(s.data), strings.Repeat("\x00", 100)...)
			require.NoError(t, os.WriteFile(s.data, torn, 0o600))
			plan := s.run(0, "rejoin --dry-run "+c.options)
			require.Empty(t, itemCommands(plan))

			report, saved := s.rejoin(c.options)
			listing := string(s.read(saved + ".txt"))
			for _, text := range []string{plan, report, listing, s.run(0, "ls -f "+saved)} {
				require.Regexp(t, `/docs/a.pdf \(Item "Contract"\)\n  changed by editor.*: title\n`, text)
				require.Regexp(t, `/docs/page \(Item "A page"\)\n  deleted by editor`, text)
				require.NotRegexp(t, "\x1b|\n50", text)
			}
			s.run(0, "watch --once "+c.options)
			require.Len(t, itemCommands(report), 2, "one form for dump, and one for export")
			require.Contains(t, report, "zodbrepl dump --path PATH -o FILE -f ")
			commands := itemCommands(listing)
			s.requireWork(commands)

			s.goOn(true)
			s.run(0, "watch --once "+c.options)
			require.NoError(t, os.RemoveAll(s.blobs))
			s.requireWork(commands)
			require.Contains(t, s.run(0, "show /docs/a.pdf -f "+saved), "Contract")

			s.run(0, "prune -r READ --keep-last 1")
			require.NoError(t, os.RemoveAll("b/repo"))
			require.Contains(t, s.run(6, "ls -f "+saved), "the former master's repository")
			require.Contains(t, s.run(0, "ls --storage main -f "+saved), "Contract")
		})
	}
}

func TestAMistypedTIDSelectsNoStateOfASavedEnd(t *testing.T) {
	s := newFailedSite(t, "directory")
	s.goOn(false)
	_, saved := s.rejoin("")
	common := timeline.SavedAt(saved).Common
	for _, base := range []string{"Data.fs", "the backups"} {
		if base == "the backups" {
			s.goOn(true)
			s.run(0, "watch --once")
		}
		show := "show /docs/a.pdf -f " + saved + " --at "
		for _, tid := range []filestorage.TID{common, s.upload.TID} {
			for _, prefix := range []string{"", "before:"} {
				s.run(0, show+prefix+tid.String())
				require.Contains(t, s.run(6, show+prefix+(tid-1).String()), "check the tid", base)
			}
		}
	}
}

func TestTheLostWorkIsReadFromAWholeSavedFile(t *testing.T) {
	s := newFailedSite(t, "directory")
	s.goOn(true)
	report, _ := s.rejoin("--json")
	report = report[strings.Index(report, "{") : strings.LastIndex(report, "}")+1]
	require.NoError(t, checkJSON("rejoin", []byte(report)))
	var d rejoinDocument
	require.NoError(t, json.Unmarshal([]byte(report), &d))
	require.Equal(t, "full", d.Way)

	s.run(0, "watch --once")
	require.NoError(t, os.Remove(filepath.Join(s.blobs, filestorage.Bushy.Path(s.upload.OID, s.upload.TID))))
	var commands []string
	for _, it := range d.Lost.Items {
		commands = append(commands, it.Commands...)
	}
	s.requireWork(commands)
}

func TestARejoinDoesNotWaitForTheNamesOfItems(t *testing.T) {
	limit := lostwork.Limit
	lostwork.Limit = 0
	t.Cleanup(func() { lostwork.Limit = limit })
	s := newFailedSite(t, "directory")
	s.goOn(false)
	report, saved := s.rejoin("")
	require.Contains(t, report, "could be named: the search was ended")
	again := regexp.MustCompile(`to list all items: zodbrepl (.*)`).FindStringSubmatch(report)[1]
	s.requireWork(s.jsonCommands(again))

	damaged := strings.Replace(string(s.read(saved)), "Contract", "Contrast", 1)
	require.NoError(t, os.WriteFile("copy", []byte(damaged), 0o600))
	for _, line := range []string{"show /docs/a.pdf", "export --path /docs/a.pdf -o a.zexp"} {
		require.Contains(t, s.run(4, line+" -f copy"), "differs from the hash")
	}
}

func TestTheListingHasAllItemsOfManyLostCommits(t *testing.T) {
	s, n := newFailedSite(t, "directory"), testkit.Size(30, 3000)
	limit := lostwork.Limit
	lostwork.Limit *= 100
	t.Cleanup(func() { lostwork.Limit = limit })
	s.goOn(false)
	entries := []any{"docs", docsOID}
	for i := range filestorage.OID(n) {
		entries = append(entries, fmt.Sprint("new-", i), 100+i)
		s.store(graphtest.Item(100+i, "title", "New"), graphtest.Item(fileOID, "count", int(i)))
	}
	s.store(graphtest.Mapping(0, entries...))

	report, saved := s.rejoin("")
	require.Contains(t, report, fmt.Sprintf("and %d more items\n", n+3-shownItems))
	require.Equal(t, n, strings.Count(string(s.read(saved+".txt")), `(Item "New")`))
}

func TestSearchesReadTheChainsOfAllCopiesInOrder(t *testing.T) {
	s := newContentSite(t, "directory")
	pack := func() {
		s.run(0, "backup")
		require.NoError(t, s.g.Pack(s.g.LastTID()))
		s.run(0, "backup")
	}
	s.store(graphtest.Item(pageOID, "title", "Second"))
	s.run(0, "backup --name kept")
	pack()
	s.store(graphtest.Item(pageOID, "title", "Third"), graphtest.Item(fileOID, "_blob", blobOID, "title", "Last"))
	removal := s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	pack()
	s.configure("scratch: " + t.TempDir())
	s.run(0, "prune --keep-last 1") // only the target has the chain in the middle
	require.NotContains(t, s.run(0, "ls --deleted"), "Last")
	require.NoError(t, os.RemoveAll(s.blobs))
	s.configure("targets: ['" + t.TempDir() + "/unmounted', 'READ']\nscratch: " + t.TempDir())

	for line, want := range map[string]string{
		"ls --deleted": "before:" + removal.String(), "ls --deleted --at now": "before:" + removal.String(),
		"show /docs/a.pdf --history": "Last", "dump /docs/a.pdf -o out": "1 file verified",
		"export --path /docs/a.pdf -o a.zexp": removal.String(),
	} {
		isOfPeriod := strings.Contains(line, "--deleted") || strings.Contains(line, "--history")
		out := s.run(map[bool]int{true: 1}[isOfPeriod], line)
		require.Contains(t, out, want, line)
		require.Equal(t, !strings.HasPrefix(line, "export"), strings.Contains(out, "unmounted was not searched"), line)
	}
	history := s.run(1, "show /docs/page --history")
	require.Contains(t, history, browse.Created)
	require.NotContains(t, history, "that no backup has")
	s.run(1, "ls /docs/a.pdf") // it is no search, so a mistyped path downloads no chain
	require.Contains(t, s.run(1, "show /docs/never --history"), "unmounted was not searched")
	require.NotContains(t, s.run(0, "ls /docs"), "was not searched")

	for _, path := range s.stored(`\.deltafsz?$`) {
		require.NoError(t, os.WriteFile(path+".new", flipLast(s.read(path)), 0o600))
		require.NoError(t, os.Rename(path+".new", path))
	}
	require.Contains(t, s.run(4, "ls --deleted"), "a part of "+s.dir+" was not searched")
	s.run(4, "export --path /docs/never -o a.zexp")
}

func TestAFormerMasterTakesNoNewItemOfATargetForDeleted(t *testing.T) {
	s := newContentSite(t, "directory")
	removal := s.store(graphtest.SmallTree(docsOID, "page", pageOID))
	s.run(0, "backup")
	require.NoError(t, s.g.Pack(removal))
	s.run(0, "backup")
	s.run(0, "watch B --from READ --once")
	s.run(0, "promote --data b/Data.fs")
	g, err := fixtures.Open("b/Data.fs", fixtures.Options{NoSync: true})
	require.NoError(t, err)
	_, err = g.Commit("other", "", graphtest.Mapping(0, "docs", docsOID, "new", filestorage.OID(9)), graphtest.Item(9))
	require.NoError(t, err)
	require.NoError(t, g.Close())
	s.run(0, "backup B -r b/repo --target READ")

	require.Contains(t, s.run(0, "ls --deleted"), "1 removal found")
}
