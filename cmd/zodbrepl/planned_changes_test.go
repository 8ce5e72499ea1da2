package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/fixtures"
	"zodbrepl/transport"
)

// plannedChanges has a test for each section of the page. next runs the next block of its commands.
var plannedChanges = map[string]func(s *moving, next func() string){
	"Add a target with the history": func(s *moving, next func() string) {
		s.grow("FdF")
		s.use("OLD", "WRITE")
		require.Equal(s.t, 3, strings.Count(next(), "2 chains"))
	},
	"Replace or remove a target": func(s *moving, next func() string) {
		s.inUse()
		s.run(3, "retire OLD")
		next()
		s.use("WRITE")
		next()
		require.NoError(s.t, os.RemoveAll("old"))
		s.requireSound("READ", "FddFdFd")
	},
	"Rotate disks": func(s *moving, _ func() string) {
		disks := &diskSite{offsite: s.offsite, shelf: s.t.TempDir()}
		s.use("OLD", "WRITE")
		s.grow("Fd")
		disks.swap(s.dir, "first", "second")
		s.grow("dFdF")
		s.run(0, "prune -r repo --keep-last 1")
		disks.swap(s.dir, "second", "first")
		s.run(0, "backup")
		s.requireSound("READ", "FddFdF")
	},
	"Move the server": func(s *moving, next func() string) {
		s.grow("Fd")
		s.run(0, "watch --once B --from OLD --node-name bms2")
		s.upload(3, "last")
		next()
		require.NoError(s.t, os.CopyFS("new", os.DirFS("a")))
		s.node, s.data, s.blobs = "new", "new/Data.fs", "new/blobs"
		s.use("OLD")
		next()
		s.grow("d")
		s.run(0, "watch --once B --from OLD --node-name bms2")
		require.True(s.t, same(s.t, s.data, "b/Data.fs"))
	},
	"Retire a standby": func(s *moving, next func() string) {
		s.grow("F")
		s.run(0, "watch --once B --from OLD --node-name bms2")
		s.grow("dF")
		s.run(0, "prune -r OLD --keep-last 1")
		require.Equal(s.t, "FdF", s.shape("OLD"))
		next()
		s.run(0, "prune -r OLD --keep-last 1")
		require.Equal(s.t, "F", s.shape("OLD"))
	},
	"Free space now": func(s *moving, next func() string) {
		for day := range 4 {
			s.later(time.Duration(2*day) * 24 * time.Hour)
			s.grow("F")
		}
		s.configure("node-name: a\ntargets: ['OLD']\nkeep: {monthly: 12}")
		next()
		require.Equal(s.t, "FF", s.shape("repo"))
	},
	"Remove confidential content": removeConfidentialContent,
}

func removeConfidentialContent(s *moving, next func() string) {
	const secret = "salaries"
	store := func(text string) {
		s.upload(7, text)
		g, err := fixtures.Open(s.data, fixtures.Options{NoSync: true})
		require.NoError(s.t, err)
		defer g.Close()
		_, err = g.Commit("", "", fixtures.Record{OID: fixtures.ByHand + 50,
			Data: fmt.Appendf(nil, "cpersistent.mapping\nPersistentMapping\n.V%s\n.", text)})
		require.NoError(s.t, err)
	}
	found := func(dirs ...string) (files []string) {
		for _, dir := range dirs {
			for _, name := range filesBelow(s.t, dir) {
				content := s.read(name)
				if z, err := gzip.NewReader(bytes.NewReader(content)); err == nil {
					content, _ = io.ReadAll(z)
				}
				if bytes.Contains(content, []byte(secret)) {
					files = append(files, name)
				}
			}
		}
		return files
	}
	const watch = "watch --once B --from READ --node-name bms2 --blob-grace 1ns"
	packs := &packing{offsite: s.offsite}
	s.use(transport.WithPatches(s.dir))
	packs.commit(s.data, 1, 20_000, false)
	store(secret)
	s.run(0, "backup")
	s.run(0, watch)

	store("public")
	packs.pack()
	s.run(0, "backup")
	s.run(0, watch)
	s.run(0, "prune -r READ --keep-last 1")
	require.Len(s.t, found(s.dir), 2, "the patch keeps its base")

	next()
	s.run(0, watch)
	next()
	s.run(0, "ship --all")
	require.Empty(s.t, found("repo", s.dir, "b"))
}

func TestThePlannedChangesWorkAsWritten(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(sources, "docs/planned-changes.md"))
	require.NoError(t, err)
	sections := strings.Split(string(page), "\n## ")[1:]
	require.Len(t, sections, len(plannedChanges))

	for _, section := range sections {
		heading, text, _ := strings.Cut(section, "\n")
		t.Run(heading, func(t *testing.T) {
			s := newMoving(newOffsite(t, "directory"))
			paths := strings.NewReplacer("zodbrepl ", "", "/var/backups/zodb", site.Absolute("repo"),
				"/mnt/zodb", s.dir, "/mnt/old", s.words["OLD"])
			blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(text, -1)
			plannedChanges[heading](s, func() (output string) {
				for line := range strings.Lines(blocks[0]) {
					output += s.run(0, paths.Replace(line))
				}
				blocks = blocks[1:]
				return output
			})
			require.Empty(t, blocks)
			s.requireQuiet()
		})
	}
}
