package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

func TestAPathOfADatabaseRunsTheHookThatFencesTheOldMaster(t *testing.T) {
	promotedPair(t, "b/repo")
	require.NoError(t, os.Symlink("b", "link"))
	require.NoError(t, os.WriteFile("z.yaml", []byte("storages:\n  main: {data: link/Data.fs, from: b/repo, "+
		"before-promote: exit 7, before-rejoin: exit 7, before-handover: exit 7, before-recover: exit 7}\n"), 0o644))
	for _, line := range []string{"promote --data b/Data.fs", "promote --from b/repo",
		"promote --data b/Data.fs --from a/repo", "rejoin --data b/Data.fs --from b/repo",
		"handover --data b/Data.fs -r b/repo", "recover -r b/repo -o b/Data.fs"} {
		require.Contains(t, said(t, 1, line), "status 7", line)
	}
	said(t, 0, "promote --data b/Data.fs --before true")
	require.NotContains(t, said(t, 3, "promote --data a/Data.fs"), "status 7", "that is another Data.fs")
	said(t, 0, "recover -r b/repo -o elsewhere.fs")

	require.NoError(t, os.WriteFile("z.yaml", []byte("before-promote: [\n"), 0o644))
	require.Contains(t, said(t, 2, "promote --data b/Data.fs"), "whether the configuration has a hook")
	said(t, 0, "promote --data b/Data.fs --before true")
}

func TestAPathOfADatabaseBringsItsBlobsKeyAndTargets(t *testing.T) {
	for _, line := range []string{"backup -f a/Data.fs", "backup -r repo", "backup -f a/Data.fs -r repo --name one"} {
		t.Run(line, func(t *testing.T) {
			s := newOffsite(t, "directory")
			s.configure("key: keys/writer.key\ntargets: ['TARGET']\nafter-backup: touch hooked")
			s.run(0, line)
			s.requireRecovered("-r TARGET --key keys/recovery.key")
			require.FileExists(t, "hooked")
		})
	}
}

func TestAnotherRepositoryGetsTheBlobsButNeitherTargetsNorRetention(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['TARGET']\nafter-backup: touch hooked\nprune: true\nprune-targets: true\nkeep-last: 1")
	other, tape := t.TempDir(), t.TempDir()
	for oid := range filestorage.OID(2) {
		s.upload(2+oid, "more")
		s.run(0, "backup --full -f a/Data.fs -r "+other)
	}
	s.requireRecovered("-r " + other)
	require.FileExists(t, "hooked")
	require.Empty(t, s.stored("."))

	s.run(0, "backup -f a/Data.fs -r repo --target "+tape)
	require.Empty(t, s.stored("."))
	for _, dir := range []string{other, tape} {
		for _, path := range filesBelow(t, dir) {
			require.NotRegexp(t, `/hints/.*prune`, path)
		}
	}
	fulls, err := filepath.Glob(other + "/*.fsz")
	require.NoError(t, err)
	require.Len(t, fulls, 2)
}

func TestABackupByPathsIsStoredAndFailsWhileItsTargetsAreInABrokenFile(t *testing.T) {
	s := newOffsite(t, "directory")
	s.configure("targets: ['TARGET']")
	s.run(0, "backup A -r repo")
	s.configure("targets: ['TARGET'")
	s.upload(2, "second")
	require.Contains(t, s.run(2, "backup A -r repo"), "the targets are not known")
	s.requireRecovered("-r repo")

	s.run(0, "backup A -r repo --target TARGET") // it is known to be plain
	s.requireRecovered("-r TARGET")
}
