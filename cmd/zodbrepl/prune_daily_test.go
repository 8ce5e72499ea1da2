package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/testing/sshtest"
)

// The first shipment of a day costs one listing more, and the others of that day nothing.
func TestATargetOnAnotherHostIsPrunedOnceADay(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	t.Setenv("ZODBREPL_QUARANTINE_AGE", "90d")
	target := p.url() + "?patience=50ms"
	var lists, files atomic.Int64 // that were opened
	count := func(r sshtest.Request) sshtest.Verdict {
		switch r.Op {
		case "opendir":
			lists.Add(1)
		case "open":
			files.Add(1)
		}
		return sshtest.Pass
	}
	ship := func(options ...string) [2]int64 {
		t.Helper()
		lists.Store(0)
		files.Store(0)
		_, stderr := p.run(0, append([]string{"ship", "-r", "repo", "--target", target}, options...)...)
		require.Empty(t, regexp.MustCompile(`.*whether the target is known to be damaged.*\n`).
			ReplaceAllString(stderr, ""), "only a cut line is worth a word")
		return [2]int64{lists.Load(), files.Load()}
	}
	day := func(days int) {
		p.clock = p.clock.AddDate(0, 0, days)
		t.Setenv("ZODBREPL_NOW", p.clock.Format(time.RFC3339))
		ship() // the audit of that day
	}
	chains := func() int {
		fulls, err := filepath.Glob(filepath.Join(p.server.Dir, "*.fsz"))
		require.NoError(t, err)
		return len(fulls)
	}
	p.server.SetRule(count)
	ship("--prune-targets")
	quiet := ship()
	require.Equal(t, quiet, ship("--prune-targets"), "it has run today")
	day(1)
	require.Equal(t, [2]int64{quiet[0] + 3, quiet[1] + 1}, ship("--prune-targets"),
		"by the site's record and the names nothing is old, and no hold or finding is recorded")

	p.grow()
	p.run(0, "backup", "--full", "-f", "Data.fs", "-r", "repo")
	old := filepath.Join(p.server.Dir, "quarantine-2023-01-02-03-04-05")
	require.NoError(t, os.Mkdir(old, 0o755))
	file := filepath.Join(old, "2022-01-02-03-04-05.fsz")
	require.NoError(t, os.WriteFile(file, []byte("x"), 0o644))
	require.NoError(t, os.Chtimes(file, time.Time{}, p.clock.AddDate(-2, 0, 0)))
	ship("--prune-targets")
	require.Equal(t, 2, chains(), "not again today")
	day(1)
	p.server.SetRule(func(r sshtest.Request) sshtest.Verdict {
		if r.Op == "opendir" { // a quiet shipment lists only the records of damage
			return sshtest.CutBefore
		}
		return count(r)
	})
	ship("--prune-targets")
	require.Equal(t, 2, chains(), "the line was cut")
	p.server.SetRule(count)
	ship("--prune-targets")
	require.Equal(t, 1, chains(), "the next run tries again")
	require.NoDirExists(t, old)
	p.run(0, "verify", "-r", target)
}

// cron starts a backup each minute, and the check of a long chain takes longer.
func TestOnlyOneOfSeveralBackupsPrunes(t *testing.T) {
	dir := filepath.Dir(databases(t, "a"))
	data, repo := filepath.Join(dir, "a.fs"), filepath.Join(dir, "a")
	t.Setenv("ZODBREPL_KEEP_LAST", "1")
	backup := func(options ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		args := append([]string{"zodbrepl", "backup", "--no-blobs", "-f", data, "-r", repo}, options...)
		require.Zero(t, run(args, &out, &errs), errs.String())
		require.Empty(t, errs.String())
	}
	backup()
	backup("--full")
	lock, err := backend.LockFile(t.Context(), filepath.Join(repo, "zodbrepl.prune.lock"), "prune")
	require.NoError(t, err)
	chains := func() int {
		fulls, err := filepath.Glob(filepath.Join(repo, "*.fsz"))
		require.NoError(t, err)
		return len(fulls)
	}
	backup("--prune")
	require.Equal(t, 2, chains())
	require.NoError(t, lock.Close())
	backup("--prune")
	require.Equal(t, 1, chains())
}
