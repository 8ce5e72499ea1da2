package main

import (
	"errors"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/site"
)

func TestKeygenOverwritesNoKey(t *testing.T) {
	s := newOffsite(t, "directory")
	require.NoError(t, checkJSON("keygen", []byte(s.run(0, "keygen -o new --json"))))
	before := s.read("new/recovery.key")
	s.run(2, "keygen -o new")
	require.Equal(t, before, s.read("new/recovery.key"))
}

func TestKeyThatDoesNotFitIsRefusedBeforeAnythingIsSent(t *testing.T) {
	eachOffsite(t, func(t *testing.T, s *offsite) {
		s.backup()
		s.upload(2, "second")
		s.run(0, "backup A -r repo")
		s.run(0, "keygen -o other")
		before, keys := s.stored(""), []string{"other/recovery.key"}
		if s.isEncrypted() {
			keys = append(keys, "none")
		}
		for _, key := range keys {
			for _, line := range []string{"ship -r repo --target TARGET", "ship --anew -r repo --target TARGET",
				"list -r TARGET", "log -r TARGET", "verify -r TARGET", "drill -r TARGET --scratch out",
				"recover --if-missing -r TARGET -o out/Data.fs", "prune -r TARGET --keep-last 1",
				"export -r TARGET --oid 0 -o out/x", "rejoin A --from TARGET"} {
				require.Regexp(t, "is (not an )?encrypted", s.run(2, line+" --key "+key), line)
			}
		}
		require.Equal(t, before, s.stored(""))
		require.Contains(t, s.run(2, "backup A -r WRITE"), "not a plain directory")
		require.Contains(t, s.run(2, "backup A -r repo --key keys/writer.key"), "never encrypted")
	}, offsiteKinds[:3]...)
}

func TestKeyOfTheWriterReadsNoContentAndVouchesForNone(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.backup()
	before := s.stored("")
	for _, line := range []string{"recover -r WRITE -o out/Data.fs", "drill -r WRITE --scratch out", "verify -r WRITE",
		"verify -r WRITE -f a/Data.fs", "export -r WRITE --oid 0 -o out/x", "diff WRITE a/Data.fs",
		"rejoin A --from WRITE", "repair -r repo --from WRITE", "repair -r WRITE --from repo", "repair A -r WRITE",
		"watch --once B --from WRITE", "check --preflight B --from WRITE"} {
		require.Contains(t, s.run(2, line), "recovery.key", line)
	}
	require.Equal(t, before, s.stored(""))
	require.Empty(t, filesBelow(t, "out"))

	s.damage(`\.fsz$`, flipLast)
	s.run(4, "verify --quick -r READ")
	s.damage(`\.fsz$`, flipLast) // it is whole again, but only recovery.key clears the finding
	out := s.run(0, "verify -v --quick -r WRITE")
	require.Contains(t, out, "was not read")
	require.NotContains(t, out, "good")
	s.run(2, "check A -r repo --target WRITE")
	s.damage(`\.fsz$`, func(b []byte) []byte { return b[:len(b)-1] })
	s.run(4, "verify --quick -r WRITE")
	s.run(0, "repair -r WRITE --from repo --key keys/recovery.key")
}

func TestKeySettingIsForEveryTargetAndNotForTheOwnRepository(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.words["PLAIN"] = t.TempDir()
	s.configure("key: " + site.Absolute("keys/writer.key") + "\ntargets: ['TARGET', 'file://PLAIN?key=none']\n" +
		"keep-last: 1\nprune: true\nprune-targets: true")
	for _, line := range []string{"backup", "backup --full", "verify", "prune", "drill --scratch out"} {
		require.Empty(t, s.run(0, line))
	}
	require.NotContains(t, s.run(0, "config check"), "warning")
	s.requireRecovered("-r repo --key keys/recovery.key")
	s.requireRecovered("-r PLAIN --storage main")
	s.requireRecovered("-r TARGET --key keys/recovery.key")
	s.run(0, "list -r TARGET --storage main")

	s.run(0, "check")
	require.Contains(t, s.run(1, "check --max-drill-age 30d"), "no drill with recovery.key")
	s.run(0, "drill -r WRITE --key keys/recovery.key --scratch out")
	s.run(0, "check --max-drill-age 30d")

	// A target that is not configured gets the configured key.
	for _, line := range []string{"ship -r repo --target NEW", "backup A -r repo --target NEW", "ship --target NEW"} {
		s.words["NEW"] = t.TempDir()
		s.run(0, line)
		s.requireRecovered("-r NEW --key keys/recovery.key")
	}
	s.configure("key: keys/missing.key\ntargets: ['TARGET']")
	require.Regexp(t, `(?s)no such file.*not an absolute path`, s.run(0, "config check"))
	s.configure("key: keys/writer.key\ntargets: ['s3://']")
	s.run(2, "config check")
	require.Contains(t, s.run(2, "ship -r repo --target out"), "whether the targets are to be encrypted")
	s.run(2, "ship -r repo --target out --key=")
	require.Empty(t, filesBelow(t, "out"))
}

func TestKeyInTheEnvironmentIsAPath(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	t.Setenv("ZODBREPL_KEY", string(s.read("keys/recovery.key")))
	t.Setenv("ZODBREPL_REPOSITORY", "repo")
	for _, line := range []string{"backup A --target TARGET", "config show"} {
		require.Contains(t, s.run(2, line), "not its content")
	}
	t.Setenv("ZODBREPL_KEY", "")
	t.Setenv("ZODBREPL_KEY_FILE", "keys/recovery.key")
	s.run(0, "backup A --target TARGET")
	s.requireRecovered("-r READ")
	s.run(0, "diff TARGET a/Data.fs")
}

func TestKeyOnTheCommandLineOpensASealedCopy(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configure("targets: ['WRITE']")
	s.run(0, "backup --name first")
	s.requireRecovered("--if-missing")
	s.requireRecovered("--at name:first")
	blob := s.upload(2, "second")
	s.run(0, "backup --name second")
	require.NoError(t, errors.Join(os.Remove(blob), os.RemoveAll("repo/blobs")))
	require.Contains(t, s.run(4, "repair"), "recovery.key")
	s.run(0, "repair --key keys/recovery.key")
	s.loseRepository()
	require.Contains(t, s.run(2, "recover --if-missing -o out/Data.fs"), "recovery.key")
	require.Contains(t, s.run(6, "recover --at name:second -o out/Data.fs"), "recovery.key")
	require.Empty(t, filesBelow(t, "out"))
	require.Empty(t, s.stored("/findings/"))
	s.requireRecovered("--if-missing --key keys/recovery.key")
	s.requireRecovered("--at name:second --key keys/recovery.key")
}

func TestKeyIsNotLostOnTheWayToANewTarget(t *testing.T) {
	s := newOffsite(t, "encrypted bucket")
	s.words["PLAIN"] = t.TempDir()
	s.run(0, "backup A -r repo")
	s.configure("targets: ['WRITE', 'file://PLAIN?key=none']")
	for _, line := range []string{"ship --target out", "ship -r repo --target out"} {
		require.Contains(t, s.run(2, line), "--key none", "only another target's URL has a key")
	}
	require.Empty(t, filesBelow(t, "out"))
	s.run(0, "ship --target out --key none")
	s.run(0, "ship --target PLAIN --key keys/writer.key")
	s.requireRecovered("-r file://PLAIN?key=keys/recovery.key")

	t.Setenv("ZODBREPL_CONFIG", site.Absolute("b")) // nobody can read a directory as a file
	require.Contains(t, s.run(2, "ship -r repo --target TARGET"), "--key none")
	require.Empty(t, s.stored(""))
	s.run(0, "ship -r repo --target WRITE")
	s.words["NEW"] = t.TempDir()
	require.Contains(t, s.run(2, "ship -r repo --target NEW"), "--key none")
	require.Empty(t, filesBelow(t, s.words["NEW"]))
	s.run(0, "ship -r repo --target NEW --key none")
	s.run(0, "ship -r repo --target out") // it has plain backups
}

func TestKeyIsNotDroppedForATargetThatWasReplaced(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.backup()
	s.run(0, "watch --once B --from READ")
	require.NoError(t, errors.Join(os.RemoveAll(s.dir), os.Mkdir(s.dir, 0o750)))
	require.Contains(t, s.run(2, "ship -r repo --target TARGET"), s.expand("ship to 'file://TARGET?key=none'"))
	require.Empty(t, s.stored(""))

	s.run(0, "ship -r repo --target file://TARGET?key=none") // a plain repository, which anyone can make
	refused := func(line string) { require.Contains(t, s.run(2, line), "is not an encrypted target", line) }
	refused("watch --once B --from TARGET")
	refused("repair -r TARGET --from file://" + site.Absolute("repo") + "?key=none --key keys/recovery.key")
	s.configure("key: " + site.Absolute("keys/recovery.key") + "\ntargets: ['TARGET']")
	refused("recover -r TARGET -o out/Data.fs")
	refused("drill -r TARGET --scratch out")
	s.requireRecovered("-r repo")
	s.requireRecovered("-r TARGET --key none")
}

func TestAKeyForAPlainTargetIsAnsweredWithItsOwnURL(t *testing.T) {
	s := newOffsite(t, "directory")
	s.backup()
	const ship = "ship -r repo --key keys/writer.key --target "
	s.run(0, ship+printedMatch(t, s.run(2, ship+"TARGET"), `'(file://.*key=none)'`))
}
