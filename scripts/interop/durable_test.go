//go:build interop

package interop

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/incremental/history"
)

// A sysCall is a system call that changes a file, or makes a change durable.
type sysCall struct {
	op   string // write, fsync, name or mkdir
	path string // for a name, the new one
	from string // for a name, the old one
}

var (
	syscallLine = regexp.MustCompile(`^\d+ +(\w+)\((.*)\) += (\d+)$`)
	unfinished  = regexp.MustCompile(`^(\d+) +(.*) <unfinished \.\.\.>$`)
	resumed     = regexp.MustCompile(`^(\d+) +<\.\.\. \w+ resumed>(.*)$`)
	ofFD        = regexp.MustCompile(`^\d+<([^>]*)>`)
	// A name in a call; with the directory that it is relative to, if the call names one.
	named = regexp.MustCompile(`(?:(?:\d+|AT_FDCWD)<([^>]*)>, )?"([^"]*)"`)
)

// traced runs zodbrepl and returns its calls, in the order in which they were done. With -D the exit code is that
// of zodbrepl: strace itself sometimes fails on a thread that starts while the process exits.
func traced(t *testing.T, args ...string) []sysCall {
	t.Helper()
	log := filepath.Join(t.TempDir(), "trace")
	cmd := exec.Command("strace", append([]string{"-D", "-f", "-y", "-s", "0", "-o", log,
		"-e", "trace=write,pwrite64,pwritev2,ftruncate,fsync,fdatasync,rename,renameat,renameat2,link,linkat,mkdir," +
			"mkdirat,exit_group",
		binary}, args...)...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	trace, err := os.ReadFile(log)
	require.NoError(t, err)
	require.Contains(t, string(trace), " exit_group(0", "the trace is incomplete: %s", out)
	var calls []sysCall
	begun := make(map[string]string)
	for line := range strings.SplitSeq(string(trace), "\n") {
		if m := unfinished.FindStringSubmatch(line); m != nil {
			begun[m[1]] = m[1] + " " + m[2]
			continue
		}
		if m := resumed.FindStringSubmatch(line); m != nil {
			line = begun[m[1]] + m[2]
		}
		if m := syscallLine.FindStringSubmatch(line); m != nil {
			calls = append(calls, parseCall(m[1], m[2])...)
		}
	}
	require.NotEmpty(t, calls, "strace saw nothing")
	return calls
}

func parseCall(name, args string) []sysCall {
	op := map[string]string{"write": "write", "pwrite64": "write", "pwritev2": "write", "ftruncate": "write",
		"fsync": "fsync", "fdatasync": "fsync", "mkdir": "mkdir", "mkdirat": "mkdir"}[name]
	switch op {
	case "write", "fsync":
		if m := ofFD.FindStringSubmatch(args); m != nil && filepath.IsAbs(m[1]) {
			return []sysCall{{op: op, path: m[1]}}
		}
		return nil // a pipe, a terminal
	case "mkdir":
		return []sysCall{{op: op, path: paths(args)[0]}}
	}
	names := paths(args)
	return []sysCall{{op: "name", from: names[0], path: names[1]}}
}

// paths returns the absolute paths of the names in a call.
func paths(args string) (paths []string) {
	for _, m := range named.FindAllStringSubmatch(args, -1) {
		if !filepath.IsAbs(m[2]) {
			m[2] = filepath.Join(m[1], m[2])
		}
		paths = append(paths, m[2])
	}
	return paths
}

// requireDurable holds the calls to what every command promises: no file gets its name before its bytes are on disk,
// and no name is built upon before it is on disk. Hints may be lost.
func requireDurable(t *testing.T, calls []sysCall) {
	t.Helper()
	dirty := make(map[string]bool)     // written to since its last fsync
	unnamed := make(map[string]string) // directories with a name that is not on disk yet
	for _, c := range calls {
		switch c.op {
		case "write":
			dirty[c.path] = !isLock(c.path)
		case "fsync":
			delete(dirty, c.path)
			delete(unnamed, c.path)
		case "mkdir":
			unnamed[filepath.Dir(c.path)] = c.path
		case "name":
			require.False(t, dirty[c.from], "%s got its name before its bytes were on disk", c.path)
			dir := filepath.Dir(c.path)
			require.Empty(t, unnamed[dir], "it was not on disk when %s got its name", c.path)
			if filepath.Base(dir) == history.Dir && unnamed[filepath.Dir(dir)] != dir {
				require.Empty(t, unnamed[filepath.Dir(dir)], "it was not on disk when the entry %s named it", c.path)
			}
			unnamed[dir] = c.path
		}
	}
	for path, d := range dirty {
		require.False(t, d, "%s was not on disk at the end", path)
	}
	require.Empty(t, unnamed, "names that were not on disk at the end")
}

func isLock(path string) bool {
	return strings.HasSuffix(path, ".lock") || strings.HasSuffix(path, "-promote")
}

// first returns the index of the first call with that operation and a path that ends with a match of pattern.
func first(t *testing.T, calls []sysCall, op, pattern string) int {
	t.Helper()
	ends := regexp.MustCompile(pattern + "$")
	i := slices.IndexFunc(calls, func(c sysCall) bool { return c.op == op && ends.MatchString(c.path) })
	require.GreaterOrEqual(t, i, 0, "no %s of %s", op, pattern)
	return i
}

func TestWhatIsClaimedIsOnDiskFirst(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, d := range []string{"master", "repo", "shared", "standby"} {
		require.NoError(t, os.Mkdir(at(d), 0o755))
	}
	master, standby := at("master/Data.fs"), at("standby/Data.fs")
	g, err := fixtures.Create(master, fixtures.Options{})
	require.NoError(t, err)
	defer g.Close()
	rng := rand.New(rand.NewPCG(1, 2))
	grow := func() {
		for range 20 {
			_, err := g.CommitRandom(rng, 3, 2000)
			require.NoError(t, err)
		}
	}
	grow()

	for n, kind := range []string{"a full", "a delta"} {
		backup := traced(t, "backup", "-f", master, "-r", at("repo"))
		requireDurable(t, backup)
		require.Less(t, first(t, backup, "fsync", "/master/Data.fs"), first(t, backup, "write", `fsz\.\w+\.tmp`),
			"%s may hold only what the master has on disk", kind)
		entry := fmt.Sprintf("/log/00001-%010d", 1+n)
		listed := map[string]string{"a full": "name", "a delta": "fsync"}[kind] // its line is appended
		require.Greater(t, first(t, backup, "name", entry), first(t, backup, "name", "fsz"), "the entry comes last")
		require.Greater(t, first(t, backup, "name", entry), first(t, backup, listed, `\.dat`), "the entry comes last")

		ship := traced(t, "ship", "-r", at("repo"), "--target", at("shared"))
		requireDurable(t, ship)
		require.Greater(t, first(t, ship, "name", entry), first(t, ship, "name", "fsz"),
			"the entry of %s comes last", kind)

		watch := traced(t, "watch", "--once", "--from", at("shared"), "--data", standby)
		requireDurable(t, watch)
		if kind == "a full" {
			require.Less(t, first(t, watch, "name", "/Data.fs.zodbrepl"),
				first(t, watch, "name", "/standby/Data.fs"), "the swap is intended before it is done")
		} else {
			wrote := first(t, watch, "write", "/standby/Data.fs")
			require.Less(t, first(t, watch, "name", "/Data.fs.zodbrepl"), wrote,
				"the append is intended before it is done")
			synced := wrote + first(t, watch[wrote:], "fsync", "/standby/Data.fs")
			require.Less(t, synced, wrote+first(t, watch[wrote:], "name", "/Data.fs.zodbrepl"),
				"the state claims what is on disk")
		}
		grow()
	}

	// What has arrived is applied by the promotion.
	traced(t, "backup", "-f", master, "-r", at("repo"), "--target", at("shared"))
	promote := traced(t, "promote", "--data", standby, "--from", at("shared"))
	requireDurable(t, promote)
	indexed := first(t, promote, "name", "/Data.fs.index")
	require.Greater(t, indexed+first(t, promote[indexed:], "name", "/Data.fs.zodbrepl"), indexed,
		"the index is there before the role")

	recovered := traced(t, "recover", "-r", at("shared"), "-o", at("Recovered.fs"))
	requireDurable(t, recovered)
	require.Less(t, first(t, recovered, "name", "/Recovered.fs"),
		first(t, recovered, "name", "/Recovered.fs.index"))

	again := traced(t, "backup", "-f", master, "-r", at("repo"), "-F")
	requireDurable(t, again)
}
