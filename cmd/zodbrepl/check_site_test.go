package main

import (
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/sys/diskspace"
)

// requireLevel requires that check, status and the metrics have one level. It returns the output of check.
func (s *offsite) requireLevel(code int) string {
	s.t.Helper()
	require.Regexp(s.t, "^"+[]string{"OK", "WARNING", "CRITICAL"}[code]+" ", s.run(0, "status"))
	s.run(0, "check --textfile out/site.prom")
	require.Regexp(s.t, `zodbrepl_check_level\{.*\} `+string(rune('0'+code)), string(s.read("out/site.prom")))
	return s.run(code, "check")
}

// newInitializedSite returns a master with a backup, whose configuration init has written from zeo.conf.
func newInitializedSite(t *testing.T) *offsite {
	s := newOffsite(t, "directory")
	s.writeZEOConf()
	t.Setenv("ZODBREPL_CONFIG", site.Absolute("site.yaml"))
	s.run(0, "init zeo.conf -r repo --target TARGET")
	s.run(0, "backup")
	return s
}

func TestCheckComparesTheConfigurationWithZEOConf(t *testing.T) {
	s := newInitializedSite(t)
	require.NoError(t, os.Symlink("a", "link"))
	t.Setenv("SITE", "/of/another/account")
	storage := func(name, data, blobs string) string {
		return "<filestorage " + name + ">\npath " + data + "\nblob-dir " + blobs + "\n</filestorage>\n"
	}
	right := storage("1", "DIR/a/Data.fs", "DIR/a/blobs")
	for _, c := range []struct {
		name, conf string
		code       int
		want       string
	}{
		{"a moved Data.fs", storage("1", "DIR/b/Data.fs", "DIR/b/blobs"), 2,
			`zeo.conf:2 names \S+/b/Data.fs, but the setting "data" is \S+/a/Data.fs(?s:.*)backup --adopt`},
		{"moved blobs", storage("1", "DIR/a/Data.fs", "DIR/b/blobs"), 2,
			`zeo.conf:3 names \S+/b/blobs, but the setting "blobs" is \S+/a/blobs`},
		{"a new database", right + storage("shop", "DIR/b/Shop.fs", "DIR/b/blobs"), 2,
			`zeo.conf:6 names \S+/b/Shop.fs, which is no database of \S+/site.yaml`},
		{"a relative path that has moved", storage("1", "b/Data.fs", "b/blobs"), 2, "names b/Data.fs"},
		{"a move below a variable", storage("1", "$(SITE)/b/Data.fs", "b/blobs"), 2, `names \S+/b/Data.fs`},
		{"a client of another server", "<zeoclient>\nserver db:8100\n</zeoclient>\n", 1, "has no FileStorage"},
		{"a broken file", "<filestorage>\n", 1, "cannot compare"},
		{"a symbolic link", storage("1", "DIR/link/Data.fs", "DIR/link/blobs/"), 0, ""},
		{"relative paths", storage("1", "../a/Data.fs", "./a/blobs"), 0, ""},
		{"the server's environment", storage("1", "$(SITE)/a/Data.fs", "~/a/blobs"), 0, ""},
		{"a storage in memory", right + "<mappingstorage temp>\n</mappingstorage>\n", 0, ""},
	} {
		t.Log(c.name)
		conf := strings.ReplaceAll(c.conf, "DIR", site.Absolute("."))
		require.NoError(t, os.WriteFile("zeo.conf", []byte(conf), 0o600))
		require.Regexp(t, c.want, s.requireLevel(c.code))
		require.Regexp(t, c.want, s.run(c.code, "check --preflight"))
	}

	require.NoError(t, os.Remove("zeo.conf"))
	require.Contains(t, s.requireLevel(1), "cannot compare")
	s.replaceFirst("site.yaml", "# Written by zodbrepl init from", "# once")
	s.requireLevel(0)
}

func TestTheStepsAfterAMoveEndItsAlarm(t *testing.T) {
	s := newInitializedSite(t)
	require.NoError(t, os.CopyFS("new", os.DirFS("a")))
	s.replaceFirst("zeo.conf", "/a/Data.fs", "/new/Data.fs")
	s.replaceFirst("zeo.conf", "/a/blobs", "/new/blobs")
	s.run(0, "backup")
	step := stepIn(t, s.requireLevel(2), "backup")

	s.replaceFirst("site.yaml", "/a/Data.fs", "/new/Data.fs")
	s.replaceFirst("site.yaml", "/a/blobs", "/new/blobs")
	s.run(0, step)
	s.requireLevel(0)
}

func TestOnlyOneDatabaseReportsAChangeOfZEOConf(t *testing.T) {
	s := newOffsite(t, "directory")
	dir := site.Absolute(".")
	require.NoError(t, os.WriteFile("b/Data.fs", s.read(sources+"/fixtures/data/plain.fs"), 0o640))
	require.NoError(t, os.WriteFile("a/Data.fs", s.read("b/Data.fs"), 0o640))
	t.Setenv("ZODBREPL_CONFIG", dir+"/site.yaml")
	s.run(0, "init "+writeZEOConf(t, dir, dir+"/a/Data.fs", dir+"/b/Data.fs")+" -r repo")
	s.run(0, "backup")

	writeZEOConf(t, dir, dir+"/a/Data.fs", dir+"/c/Data.fs")
	s.run(0, "check --storage main")
	require.Contains(t, s.run(2, "check --storage 2"), `/c/Data.fs, but the setting "data"`)

	writeZEOConf(t, dir, dir+"/a/Data.fs", dir+"/b/Data.fs", dir+"/c/Data.fs")
	require.Contains(t, s.run(2, "check --storage main"), "/c/Data.fs, which is no database")
	s.run(0, "check --storage 2")

	writeZEOConf(t, dir, dir+"/a/Data.fs")
	s.run(0, "check")
}

func TestAStandbyWarnsOfAnotherPathButNeedsNoZEOConf(t *testing.T) {
	target := t.TempDir()
	newServedMaster(t, target).must("backup")
	h := newServedStandby(t, target)
	h.nameZEOConf()
	h.must("watch", "--once")
	_, out := h.command("check")
	require.NotContains(t, out, "\nWARNING - ")

	h.writeZEOConf(h.path("New.fs"))
	_, out = h.command("check")
	require.Regexp(t, `\nWARNING - .* names \S+/New.fs`, out)
}

func TestCheckNoticesAFullDiskOfTheSite(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: [TARGET]")
	s.run(0, "backup")
	require.NoError(t, os.Unsetenv("ZODBREPL_MIN_FREE"))
	t.Cleanup(diskspace.Simulate(func() (_, _ int64) { return 1 << 41, 1 << 40 }, ".", s.dir))

	for _, dirs := range [][]string{{"a"}, {"a/blobs"}, {"repo", "a"}} {
		var free atomic.Int64
		stop := diskspace.Simulate(func() (_, _ int64) { return 500 << 20, free.Load() }, dirs...)
		out := s.requireLevel(2)
		require.Contains(t, out, site.Absolute(dirs[0])+": 0 B are free")
		require.Equal(t, 1, strings.Count(out, "\nCRITICAL - "), "one disk is one problem: %s", out)

		if free.Store(60 << 20); len(dirs) == 1 {
			s.requireLevel(0) // the default counts up to a tenth of the disk
			s.run(2, "check --min-free 100M")
		}
		stop()
	}
}

func TestCheckHasLimitsForTheAuditAndForVerify(t *testing.T) {
	s := newUnlockedSite(t)
	s.configure("targets: ['TARGET']")
	s.run(0, "backup")
	s.waitDays(2)
	s.run(0, "check")
	s.waitDays(2)
	require.Contains(t, s.run(1, "check"), "has not been found complete")
	s.run(0, "check --max-audit-age 0d")

	s.waitDays(27)
	s.run(0, "backup")
	require.Contains(t, s.run(1, "check"), "has not been verified")
	s.run(0, "check --max-copy-verify-age 0d")
	s.run(0, "verify")
	s.run(0, "check")
}

func TestStatusBeginsWithWhatNobodyLooksAfter(t *testing.T) {
	t.Parallel()
	target := t.TempDir()
	h := newServedMaster(t, target, "webhook: []", "ping-run: []")
	begins := func(pattern string) {
		t.Helper()
		until(t, pattern, func() bool {
			first, _, _ := strings.Cut(h.must("status"), "\n")
			return strings.Contains(first, pattern)
		})
	}
	h.must("backup")
	begins("no service is running")
	h.must("check", "--max-age", "1ns")

	h.serve()
	begins("the service has no alert")
	h.configure(target)
	begins("there is nothing to do")

	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		h.stop(t, signal)
		h.awaitCheck("ZODBREPL OK") // a restart is no problem
		begins("the service is stopped")
		until(t, "check warns", func() bool {
			code, out := h.command("check", "--max-age", "1ns")
			return code == 1 && strings.Contains(out, "the service is stopped")
		})
		h.serve()
		begins("there is nothing to do")
	}
	h.end()
}

// nameZEOConf gives the configuration the comment that init of release 1.2 has written.
func (h *servedHost) nameZEOConf() {
	text, err := os.ReadFile(h.path("site.yaml"))
	require.NoError(h.t, err)
	h.write("# Written by zodbrepl init from \"" + h.path("zeo 1.conf") + "\".\n" + string(text))
}

func (h *servedHost) writeZEOConf(data string) {
	conf := "<filestorage 1>\npath " + data + "\n</filestorage>\n"
	require.NoError(h.t, os.WriteFile(h.path("zeo 1.conf"), []byte(conf), 0o600))
}

func TestTheServiceAlertsWhileZEOConfNamesAnotherFile(t *testing.T) {
	t.Parallel()
	h := newServedMaster(t, t.TempDir())
	h.nameZEOConf()
	h.writeZEOConf(h.path("New.fs"))
	h.serve().awaitEvent("failure", "New.fs")
	h.writeZEOConf(h.data)
	h.awaitEvent("recovery", "")
	h.end()
}
