package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInitAddsATargetAndKeepsTheRest(t *testing.T) {
	s := newOffsite(t, "directory")
	s.writeZEOConf()
	s.words["VAULT"] = t.TempDir()
	const line = "init zeo.conf -o i.yaml "
	s.run(0, line+"-r repo")
	first := string(s.read("i.yaml"))
	require.NotContains(t, s.run(0, line+"--target TARGET"), "patches")
	require.Equal(t, strings.Fields(first+s.expand("targets: [TARGET]")), strings.Fields(string(s.read("i.yaml"))))
	s.run(0, "backup --config i.yaml")

	out := s.run(0, line+"--target VAULT --key keys/writer.key")
	require.Contains(t, out, "packs are sent as patches")
	require.Regexp(t, ` init .* --key \S*writer.key`, out)
	require.NotContains(t, out, "keys/recovery.key", "the standby follows the plain target")
	s.run(0, "backup --config i.yaml")
	s.run(0, "verify -r TARGET")
	s.run(2, "verify -r VAULT")
	s.run(0, "verify -r VAULT --key keys/recovery.key")

	both := s.read("i.yaml")
	require.NoError(t, os.WriteFile("out/earlier", nil, 0o600))
	require.Contains(t, s.run(0, line+"--target VAULT --key keys/writer.key"), "unchanged")
	require.Contains(t, s.run(2, line+"--target TARGET --key keys/writer.key"), "with other options")
	require.Contains(t, s.run(2, line+"--target out"), "prune-targets would remove")
	require.Equal(t, both, s.read("i.yaml"))
}

func TestInitAddsOnlyAnUnusedBucketToTargetsThatArePruned(t *testing.T) {
	s, store := withBucket(t)
	s.writeZEOConf()
	s.words["USED"] = store.URL("used")
	const line = "init zeo.conf -r repo -o i.yaml --key none --target "
	s.run(0, line+"TARGET")
	s.run(0, "backup A -r repo --key none --target USED")
	require.Contains(t, s.run(2, line+"USED"), "has earlier backups")
	s.run(0, line+"BUCKET")
	s.run(0, "backup --config i.yaml")
	s.run(0, "verify -r BUCKET")
}

func TestAnInitThatDiesAddsATargetToAllDatabasesOrToNone(t *testing.T) {
	for last, point := 1, any(nil); point != "init: configuration written"; last++ {
		dir, vault := t.TempDir(), t.TempDir()
		config := dir + "/z.yaml"
		for _, name := range []string{"/a.fs", "/b.fs"} {
			require.NoError(t, grow(dir+name, true, 1, 300, "", false))
		}
		line := "zodbrepl init " + writeZEOConf(t, dir, dir+"/a.fs", dir+"/b.fs") + " -r " + dir + "/repo -o " + config
		typeCommand(t, line)
		line += " --target " + vault
		point = dieAtPoint(t, last, strings.Fields(line))
		require.Contains(t, []int{0, 2}, strings.Count(typeCommand(t, "cat "+config), vault), point)
		typeCommand(t, line+" && zodbrepl backup --config "+config)
		fulls, err := filepath.Glob(vault + "/*/*.fsz")
		require.NoError(t, err)
		require.Len(t, fulls, 2, point)
	}
}
