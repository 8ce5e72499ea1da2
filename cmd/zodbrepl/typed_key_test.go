package main

import (
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/testing/s3test"
)

func TestADrillUsesItsKeyOrFails(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.run(0, "keygen -o other")
	s.run(0, "backup A -r repo")
	s.configure("scratch: out\nkey: " + site.Absolute("keys/writer.key") + "\ntargets: ['TARGET']")
	require.Contains(t, s.run(1, "drill --key other/recovery.key"), "no backup on which to try the key")
	s.run(0, "backup")
	require.Contains(t, s.run(0, "drill -v"), "read from "+site.Absolute("repo")+", which is not encrypted")

	for _, command := range []string{"drill -v", "drill -v -r repo", "verify -v", "verify -v -r repo"} {
		out := s.run(2, command+" --key other/recovery.key")
		require.Contains(t, out, "is encrypted with the key", command)
		require.NotContains(t, out, "all good", command)
	}
	require.Contains(t, s.run(0, "drill -r repo --key keys/recovery.key --scratch out"), "the key opens a target, but")
	require.Empty(t, s.stored("/drills/"))

	for _, line := range []string{"verify --key keys/recovery.key", "verify -r repo --key keys/writer.key",
		"drill --key keys/recovery.key"} {
		require.Empty(t, s.run(0, line))
	}
	require.Len(t, s.stored("/drills/"), 1)
	require.Contains(t, s.run(0, "drill -v --key keys/recovery.key"),
		s.dir+", decrypted with "+site.Absolute("keys/recovery.key"))
	s.run(0, "check --max-drill-age 30d")

	s.configure("scratch: out\ntargets: ['file://" + t.TempDir() + "?key=none']")
	require.Contains(t, s.run(2, "drill --key keys/recovery.key"), "has no encrypted target")
}

func TestADrillFindsTheTargetOfItsKey(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.run(0, "keygen -o other")
	s.words["OTHER"] = t.TempDir()
	require.NoError(t, os.WriteFile("b/Data.fs", s.read(s.data), 0o640))
	require.NoError(t, os.WriteFile("two.yaml", []byte(s.expand(`scratch: out
no-blobs: true
storages:
  a: {data: a/Data.fs, repository: repo, targets: ['WRITE', 'file://OTHER?key=`+site.Absolute("other/writer.key")+`']}
  b: {data: b/Data.fs, repository: b/repo}
`)), 0o600))
	s.run(0, "backup --config two.yaml")

	out := s.run(0, "drill -v --config two.yaml --key other/recovery.key")
	require.Contains(t, out, s.words["OTHER"]+", decrypted with")
	require.Contains(t, out, "the key is not used for this database")

	const plainOne = " --config two.yaml --storage b --key other/recovery.key" // as in a script's loop over all
	require.Contains(t, s.run(0, "drill"+plainOne), "the key is not used for this database")
	s.run(0, "verify"+plainOne)
}

// A script for release 1.1 may give the master's key to every command.
func TestADrillWithWriterKeyReadsTheRepositoryAndSaysSo(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configure("scratch: out\ntargets: ['TARGET']")
	s.run(0, "backup --key keys/writer.key")
	require.NoError(t, os.Rename(s.dir, s.dir+".away"))

	for _, command := range []string{"drill -v", "drill -v -r repo --scratch out"} {
		out := s.run(0, command+" --key keys/writer.key")
		require.Contains(t, out, "a writer.key cannot decrypt", command)
		require.Contains(t, out, "repo, which is not encrypted", command)
	}

	require.NoError(t, os.Rename(s.dir+".away", s.dir))
	require.Contains(t, s.run(2, "drill -r TARGET --key keys/writer.key"), "recovery.key")
}

// The URL has neither the key nor patches=yes, and the access key may only read.
func TestOffsiteTheDrillOfTheGuideWorksWithAndWithoutAConfiguration(t *testing.T) {
	s := newPacking(t, "encrypted bucket", 1)
	s.bucket.Intercept(func(r *s3test.Request) s3test.Fault {
		if r.Method == http.MethodGet {
			return s3test.Fault{}
		}
		return s3test.Fault{Status: http.StatusForbidden, Code: "AccessDenied"}
	})
	const drill = "drill -v -r TARGET --key keys/recovery.key --scratch out"
	require.Regexp(t, `read from s3://.*, decrypted with .*recovery.key\nall good`, s.run(0, drill))

	s.bucket.Intercept(nil)
	s.configure("targets: ['WRITE']")
	require.Regexp(t, `read from s3://.*, decrypted with .*recovery.key\nall good`, s.run(0, drill))
	require.Regexp(t, `drill .*, of s3://`, s.run(0, "status"))
}
