package main

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/diskspace"
	"zodbrepl/internal/testing/s3test"
	"zodbrepl/internal/testing/testkit"
	"zodbrepl/restore/browse/graph/graphtest"
	"zodbrepl/restore/restoretest"
	"zodbrepl/transport"
)

// patchedSite has a bucket with three chains, of which two begin with a patch. Each delta has a blob list,
// and is too large to be kept unless a second read is announced. /docs/a.pdf is removed in the first chain.
type patchedSite struct {
	*contentSite
	memory    *s3test.Memory
	downloads map[string]int                                       // of log entries, blob lists and increments, by key
	onRequest func(*s3test.Contents, *s3test.Request) s3test.Fault // may be nil
	scratch   string
	edits     int
}

var immutableKey = regexp.MustCompile(`/log/\d+-\d+$|\.blobs$|\.deltafsz$|\.fsz$`)

func newPatchedSite(t *testing.T, isEncrypted bool) *patchedSite {
	s := &patchedSite{contentSite: newContentSite(t, "directory"), memory: s3test.StartMemory(t)}
	s.words["WRITE"] = transport.WithPatches(transport.WithKey(s.memory.URL("site"), "keys/writer.key"))
	s.words["READ"] = transport.WithKey(s.memory.URL("site"), "keys/recovery.key")
	if !isEncrypted {
		s.words["READ"] = s.memory.URL("site", "key=none")
		s.words["WRITE"] = transport.WithPatches(s.words["READ"])
	}
	s.words["PATCHED"] = transport.WithPatches(s.words["READ"])
	s.scratch = t.TempDir()
	s.configure("targets: ['WRITE']\nscratch: " + s.scratch)
	s.words["SCRATCH"] = s.scratch
	t.Setenv("TMPDIR", s.scratch)

	s.run(0, "backup")
	for day := range 3 {
		if day > 0 {
			require.NoError(t, s.g.Pack(s.g.LastTID()))
			s.run(0, "backup")
		}
		s.words[[]string{"FIRST", "SECOND", "THIRD"}[day]] = s.edit().String()
		if day == 0 {
			s.words["REMOVAL"] = s.store(graphtest.SmallTree(docsOID, "page", pageOID)).String()
		}
		s.edit()
	}
	require.Equal(t, 2, strings.Count(s.run(0, "list -r READ"), "patch on"))

	s.memory.With(func(c *s3test.Contents) {
		s.downloads = map[string]int{}
		c.Intercept = func(r *s3test.Request) s3test.Fault {
			_, exists := c.Objects[r.Key]
			if exists && r.Method == http.MethodGet && immutableKey.MatchString(r.Key) {
				s.downloads[r.Key]++
			}
			if s.onRequest != nil {
				return s.onRequest(c, r)
			}
			return s3test.Fault{}
		}
	})
	return s
}

// edit makes a delta of three transactions, and returns the one in the middle.
func (s *patchedSite) edit() filestorage.TID {
	s.edits++
	restoretest.CommitBlobs(s.t, s.g, s.blobs, filestorage.OID(100+s.edits))
	middle := s.store(graphtest.Item(pageOID, "title", fmt.Sprint("Title ", s.edits)))
	s.store(graphtest.Item(filestorage.OID(200+s.edits), "text", fmt.Sprintf("%x", testkit.Noise(140_000+s.edits))))
	s.run(0, "backup")
	return middle
}

// count returns how many files some work has downloaded, and the names of those that it has downloaded again.
func (s *patchedSite) count(work func()) (files int, again []string) {
	s.memory.With(func(*s3test.Contents) { clear(s.downloads) })
	work()
	s.memory.With(func(*s3test.Contents) {
		files = len(s.downloads)
		for _, key := range slices.Sorted(maps.Keys(s.downloads)) {
			if s.downloads[key] > 1 {
				again = append(again, path.Base(key))
			}
		}
	})
	return files, again
}

// requireReadOnce runs some command lines, each of which exits with a code.
func (s *patchedSite) requireReadOnce(code int, lines ...string) {
	for _, line := range lines {
		files, again := s.count(func() { s.run(code, line) })
		require.Greater(s.t, files, 10, line)
		require.Empty(s.t, again, line)
	}
}

func TestNoCommandDownloadsAFileTwice(t *testing.T) {
	s := newPatchedSite(t, true)
	s.requireReadOnce(0, "recover -r READ --at latest -o out/1.fs --blobs out/blobs",
		"recover -r READ --at latest -o out/1.fs --blobs out/blobs --deep",
		"recover -r READ --at THIRD -o out/1.fs --blobs out/blobs",
		"recover -r READ --at before:latest -o out/2.fs --no-blobs",
		"recover -r READ --at SECOND -o out/3.fs --blobs out/3.blobs",
		"recover -r READ --at latest -o out/3.fs --blobs out/3.blobs",
		"recover -r READ --at FIRST -o out/3.fs --blobs out/3.blobs",
		"recover -r READ --at before:THIRD -o out/4.fs --no-blobs",
		"recover -r READ --at SECOND --stdout --no-blobs",
		"recover -r READ --at SECOND --dry-run --blobs out/5.blobs",
		"recover -r READ --at latest --blobs out/6.blobs",
		"recover -r READ --if-missing -o out/7/Data.fs --blobs out/7/blobs",
		"ls /docs -r READ", "ls /docs -r READ --at SECOND", "ls /docs -r READ --deleted",
		"ls /docs -r READ --since FIRST",
		"show /docs/page -r READ --history", "show /docs/page -r READ --history --diff", "show /docs/a.pdf -r READ",
		"dump /docs/a.pdf -r READ -o out/1.pdf", "dump /docs/a.pdf -r READ --at FIRST -o out/2.pdf",
		"export /docs/a.pdf -r READ -o out/1.zexp", "export --removed-in REMOVAL -r READ -o out/2.zexp",
		"find a.pdf -r READ", "du -r READ", "du -r READ --since FIRST",
		"drill -r READ --nice none --scratch SCRATCH")

	files, again := s.count(func() {
		p := s.start("serve --zeo ./socket -r READ --at SECOND")
		until(t, "it serves", func() bool { return strings.Contains(p.stderr.String(), "listening for ZEO") })
		s.stop(p)
	})
	require.Greater(t, files, 10)
	require.Empty(t, again, "serve")

	// A second database has files of the same names.
	s.memory.With(func(c *s3test.Contents) {
		for key, object := range maps.Clone(c.Objects) {
			c.Objects["second/"+key] = object
		}
	})
	second := transport.WithKey(s.memory.URL("second/site"), "keys/recovery.key")
	config := fmt.Sprintf("storages:\n  a: {repository: '%s'}\n  b: {repository: '%s'}\n", s.words["READ"], second)
	require.NoError(t, os.WriteFile("several.yaml", []byte(config), 0o600))
	require.NoError(t, os.Mkdir("out/several", 0o700))
	s.requireReadOnce(0, "recover --config several.yaml --at SECOND -o out/several")

	// Only the target has the old chains, and its files may be taken from the repository.
	s.configure("targets: ['PATCHED']\nscratch: " + t.TempDir())
	s.run(0, "prune --keep-last 1")
	s.requireReadOnce(0, "ls /docs --deleted", "show /docs/page --history", "dump /docs/a.pdf -o out/3.pdf",
		"recover --at SECOND -o out/8.fs --blobs out/8.blobs", "recover --at SECOND --stdout --no-blobs")

	whole := s.read(s.data)
	damaged := slices.Clone(whole)
	damaged[strings.LastIndex(string(whole), "Title 6")-5] ^= 0xff
	require.NoError(t, os.WriteFile("out/damaged.fs", damaged, 0o640))
	s.requireReadOnce(4, "check-fs -f out/damaged.fs --objects -r READ")
	s.requireReadOnce(0, "repair -f out/damaged.fs -r READ")

	require.NoError(t, s.g.Close())
	// A standby and a shipment ask the target for its newest entries at each step, to notice a change of the history.
	isOld := regexp.MustCompile(`^00001-0+[1-6]$|\.`).MatchString
	for _, line := range []string{"watch --once B --node-name b --from READ --config empty.yaml",
		"recover --in-place --at SECOND"} {
		require.NoError(t, os.WriteFile("empty.yaml", nil, 0o600))
		files, again := s.count(func() { s.run(0, line) })
		require.Greater(t, files, 10, line)
		require.False(t, slices.ContainsFunc(again, isOld), "%s: %v", line, again)
	}
}

// openInScratch returns how many files of the scratch directory this process has open.
func (s *patchedSite) openInScratch() (n int) {
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, s.scratch+"/") {
			n++
		}
	}
	return n
}

func TestOnlyASearchKeepsIncrementsInTheScratchDirectory(t *testing.T) {
	testkit.Long(t, "it makes a site of its own")
	s := newPatchedSite(t, true)
	most := 0
	s.onRequest = func(*s3test.Contents, *s3test.Request) s3test.Fault {
		most = max(most, s.openInScratch())
		return s3test.Fault{}
	}
	for line, want := range map[string]int{
		"recover -r READ --at latest -o out/1.fs --blobs out/blobs":               0,
		"ls /docs -r READ --scratch SCRATCH":                                      1, // the Data.fs
		"dump /docs/a.pdf -r READ --at before:REMOVAL -o 1.pdf --scratch SCRATCH": 1,
		"dump /docs/a.pdf -r READ --at FIRST -o 2.pdf --scratch SCRATCH":          2, // for a tid within an increment
		"dump /docs/a.pdf -r READ -o 3.pdf --scratch SCRATCH":                     2,
	} {
		s.memory.With(func(*s3test.Contents) { most = 0 })
		s.run(0, line)
		s.memory.With(func(*s3test.Contents) { require.Equal(t, want, most, line) })
		require.Zero(t, s.openInScratch(), line)
	}

	// The Data.fs of a chain just fits.
	size := int64(len(s.read(s.data)))
	defer diskspace.Simulate(func() (_, free int64) { return 1 << 40, size + 4096 }, s.scratch)()
	_, again := s.count(func() {
		require.Contains(t, s.run(0, "ls /docs -r READ --deleted --scratch SCRATCH"), "a.pdf")
	})
	require.NotEmpty(t, again)
}

func TestAFileThatArrivesDamagedOnceIsDownloadedAgain(t *testing.T) {
	s := newPatchedSite(t, false) // so the wrong bytes reach the reader
	s.configure("targets: ['PATCHED']\nscratch: " + s.scratch)
	s.run(0, "prune --keep-last 1")
	s.run(0, "recover --at SECOND -o out/right.fs --no-blobs")

	for i, pattern := range []string{`/log/00001-0+2$`, `\.deltafsz$`, `\.fsz$`, `\.blobs$`} {
		var key string
		var right s3test.Object
		s.memory.With(func(*s3test.Contents) {
			s.onRequest = func(c *s3test.Contents, r *s3test.Request) s3test.Fault {
				if key == "" && regexp.MustCompile(pattern).MatchString(r.Key) {
					key = r.Key
					right = c.Objects[key]
					c.Objects[key] = s3test.Object{Content: string(flipLast([]byte(right.Content)))}
				} else if key != "" && r.Key == key {
					c.Objects[key] = right
				}
				return s3test.Fault{}
			}
		})
		_, again := s.count(func() { s.run(0, fmt.Sprintf("recover --at SECOND -o out/%d.fs --blobs out/%[1]d", i)) })
		require.Contains(t, again, path.Base(key))
		require.True(t, same(t, "out/right.fs", fmt.Sprintf("out/%d.fs", i)), pattern)
	}
}

func TestAPruneDuringASearchIsNoDamage(t *testing.T) {
	testkit.Long(t, "it makes a site of its own")
	s := newPatchedSite(t, true)
	require.NoError(t, s.g.Pack(s.g.LastTID()))
	s.words["SITE"] = transport.WithKey(s.memory.URL("site"), "keys/writer.key")
	s.configure("targets: ['SITE']\nscratch: " + s.scratch)
	s.run(0, "backup") // a whole full backup, which needs no earlier chain

	search := strings.Fields(s.expand("show /docs/page -r READ --history"))
	_, whole, _ := runHere(t, search...)

	var before, pruned map[string]s3test.Object
	s.memory.With(func(c *s3test.Contents) { before = maps.Clone(c.Objects) })
	s.run(0, "prune -r READ --keep-last 1")
	s.memory.With(func(c *s3test.Contents) { pruned = maps.Clone(c.Objects) })
	require.Less(t, len(pruned), len(before))

	// The result of that prune appears at each download of an increment in turn.
	isIncrement := regexp.MustCompile(`fsz$`).MatchString
	for at, hasHappened := 1, true; hasHappened; at++ {
		downloads := 0
		s.memory.With(func(c *s3test.Contents) {
			c.Objects = maps.Clone(before)
			s.onRequest = func(c *s3test.Contents, r *s3test.Request) s3test.Fault {
				if isIncrement(r.Key) {
					downloads++
					if downloads == at {
						c.Objects = maps.Clone(pruned)
					}
				}
				return s3test.Fault{}
			}
		})
		code, stdout, stderr := runHere(t, search...)
		s.memory.With(func(c *s3test.Contents) {
			hasHappened = downloads >= at
			for key := range c.Objects {
				require.NotContains(t, key, "/findings/")
			}
		})

		if code == 0 {
			require.Equal(t, whole, stdout, at)
			continue
		}
		require.Equal(t, 6, code, stderr)
		require.Contains(t, stderr, "prune or repozo -k removed the chain")
	}
}
