package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/fixtures"
	"zodbrepl/restore/node"
)

// Names and files in a repository are of others: no command passes the commands of a terminal on from there.
func TestForeignTextDoesNotCommandTheTerminal(t *testing.T) {
	const evil = "\x1b[2J\u202e\u009b31m"
	repo := filepath.Join(t.TempDir(), evil+"\nzodbrepl: all good")
	require.NoError(t, os.MkdirAll(repo, 0o755))
	dat := evil + " 0 x " + strings.Repeat("0", 32) + "\n"
	require.NoError(t, os.WriteFile(filepath.Join(repo, "2026-01-01-00-00-00.dat"), []byte(dat), 0o644))
	data := filepath.Join(repo, "Data.fs")
	require.NoError(t, grow(data, true, 1, 300, "", false))
	for _, args := range [][]string{
		{"list", "-r", repo}, {"verify", "-r", repo}, {"log", "-r", repo}, {"recover", "-r", repo, "-o", data + "2"},
		{"backup", "-v", "-f", data, "-r", repo}, {"ship", "-r", repo, "--target", repo + evil},
		{"inspect", data + evil},
		{"status", "--data", data}, {"check-fs", data}, {"index", data}, {evil}, {"repozo", "-V", "-r", data},
	} {
		_, stdout, stderr := runHere(t, args...)
		require.NotEmpty(t, stdout+stderr, args)
		require.NotContains(t, stdout+stderr, "\x1b", args)
		require.NotContains(t, stdout+stderr, "\u202e", args)
		require.NotContains(t, stdout+stderr, "\u009b", args)
		require.NotContains(t, "\n"+stderr, "\nzodbrepl: all good", args)
	}
}

// Paths, labels of clients, and the users of transactions all end in the same line here.
func TestForeignTextBeginsNoLine(t *testing.T) {
	const forged = "x\nnext: forged"
	dir := filepath.Join(t.TempDir(), forged)
	master, standby, copied := filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs"), dir+"/copied.fs"
	repo, target := filepath.Join(dir, "repository"), filepath.Join(dir, "target")
	require.NoError(t, os.MkdirAll(repo, 0o755))
	require.NoError(t, os.MkdirAll(target, 0o755))
	g, err := fixtures.Create(master, fixtures.Options{NoSync: true})
	require.NoError(t, err)
	defer g.Close()
	commit := func() {
		_, err := g.Commit(forged, forged, fixtures.Record{OID: 0, Data: []byte("N.N.")})
		require.NoError(t, err)
	}
	run := func(args ...string) string {
		_, stdout, stderr := runHere(t, args...)
		require.NotEmpty(t, stdout+stderr, args)
		assert.NotRegexp(t, `(?m)^\s*next: forged`, stdout+stderr, args[0])
		return stdout
	}
	commit()
	run("backup", "-v", "-f", master, "-r", repo)
	run("ship", "-v", "-r", repo, "--target", target)
	run("watch", "-v", "--once", "--from", target, "--data", standby)
	run("recover", "-v", "-r", repo, "-o", copied)
	commit()
	require.NoError(t, node.Clients{Updated: time.Now(), Connected: []node.Client{{Label: forged}}}.Write(standby))
	require.Contains(t, run("promote", "--data", standby), `    x\x0anext: forged`)
	for _, args := range [][]string{
		{"status", "--data", standby}, {"check", "--data", standby}, {"check-fs", master}, {"index", copied},
		{"inspect", master}, {"diff", master, standby}, {"list", "-r", repo}, {"log", "-r", target},
		{"verify", "-v", "-r", repo}, {"inspect", dir + "/missing.fs"}, {"ship", "-v", "-r", repo, "--target", target},
		{"export", "-r", repo, "--path", "/", "--scratch", dir, "-o", dir + "/root.zexp"},
		{"export", "-f", master, "--path", "/" + forged, "--dry-run"},
		{"repozo", "-V", "-v", "-r", repo}, {"backup", "-v", "-f", standby, "-r", target},
	} {
		run(args...)
	}
	require.NoError(t, g.Close())
	run("rejoin", "--data", master, "--from", target)
	lists, err := filepath.Glob(master + "*.txt")
	require.NoError(t, err)
	require.Len(t, lists, 1)
	list, err := os.ReadFile(lists[0])
	require.NoError(t, err)
	require.NotRegexp(t, `(?m)^\s*next: forged`, string(list))
}
