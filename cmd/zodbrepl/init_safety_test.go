package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
)

func TestInitPutsNoOtherKeyInThePlaceOfALostOne(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --encrypt")
	h.run(0, "backup --config a/etc/z.yaml")
	h.copyKey()
	require.NoError(t, os.RemoveAll("a/etc/keys"))

	h.run(2, "init -o a/etc/z.yaml --key keys/recovery.key")
	require.Contains(t, h.init("a", 2, "--target BUCKET --encrypt"), "is missing")
	h.init("a", 2, "--target BUCKET --encrypt --key keys/recovery.key")
	require.NoDirExists(t, "a/etc/keys")

	h.run(0, "init -o a/etc/z.yaml --key copy.key")
	h.run(0, "backup --config a/etc/z.yaml")
}

func TestInitKeepsARecoveryKeyThatTheConfigurationNames(t *testing.T) {
	s := newOffsite(t, "encrypted directory")
	s.configureVerbatim("targets: ['WRITE']\nkey: " + site.Absolute("keys/recovery.key"))
	require.NoError(t, os.WriteFile("out/copy.key", s.read("keys/recovery.key"), 0o600))
	require.Contains(t, s.run(0, "init --key out/copy.key"), "the configuration names it")
	require.FileExists(t, "keys/recovery.key")
}

func TestInitTakesAnUnreadableRecoveryKeyNotForAbsent(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --key keys/writer.key")
	require.NoError(t, os.Rename("keys/recovery.key", "copy.key"))
	require.NoError(t, os.Symlink("recovery.key", "keys/recovery.key"))
	require.NotContains(t, h.run(2, "init -o a/etc/z.yaml --key copy.key"), "has only writer.key")
}

func TestInitTakesNoKeyFromItsReadersAndOpensNoDirectoryWithOtherFiles(t *testing.T) {
	a := newAccounts(t, 0o077)
	asRoot := func(line string) string {
		cmd := a.command(t.Context(), 0, line)
		cmd.Env = append(cmd.Env, "ZODBREPL_MIN_FREE=1M")
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	rightsOf := func(path string) [2]uint32 {
		fi, err := os.Stat(a.path(path))
		require.NoError(t, err)
		return [2]uint32{app.UIDOf(fi), uint32(fi.Mode().Perm())}
	}
	require.NoError(t, os.Mkdir(a.path("share"), 0o700))
	require.NoError(t, os.Chown(a.path("share"), zope, zope))
	line := "init " + writeZEOConf(t, a.dir, a.path("one/Data.fs")) + " -r one/repo --target share -o etc1/z --encrypt"

	t.Run("a directory of root", func(t *testing.T) {
		require.NoError(t, os.MkdirAll(a.path("etc1/keys"), 0o700))
		require.NoError(t, os.Chmod(a.path("etc1"), 0o755))
		require.NoError(t, os.WriteFile(a.path("etc1/keys/tls.pem"), nil, 0o644))
		defer os.Remove(a.path("etc1/keys/tls.pem"))
		out := asRoot(line)
		require.Equal(t, [2]uint32{0, 0o700}, rightsOf("etc1/keys"), out)
		require.Contains(t, out, "tls.pem")
	})
	t.Run("a key that a group shares", func(t *testing.T) {
		require.Contains(t, asRoot(line), "--key COPY")
		require.NoError(t, os.Chown(a.path("etc1/keys/writer.key"), 0, zope))
		require.NoError(t, os.Chmod(a.path("etc1/keys/writer.key"), 0o640))
		require.Contains(t, asRoot(line+" --key etc1/keys/recovery.key"), "--key COPY")
		require.Equal(t, [2]uint32{0, 0o640}, rightsOf("etc1/keys/writer.key"))
	})
	t.Run("the key of jobs that run as root", func(t *testing.T) {
		require.NoError(t, os.Chmod(a.path("etc1/keys/writer.key"), 0o600))
		require.NoError(t, exec.Command("cp", a.path("etc1/keys/recovery.key"), a.path("copy.key")).Run())
		require.Contains(t, asRoot("init -o etc1/z --key copy.key"), "was removed")
		require.Equal(t, [2]uint32{0, 0o600}, rightsOf("etc1/keys/writer.key"))
	})
}

func TestInitPrunesNoTargetByTheRetentionOfAnother(t *testing.T) {
	h := newHosts(t)
	h.init("a", 0, "--target TARGET --target BUCKET&keep-yearly=7 --encrypt")
	h.run(0, "backup --config a/etc/z.yaml")
	h.copyKey()

	require.Contains(t, h.init("b", 0, "--target TARGET --target BUCKET --key copy.key --standby"), "keep-yearly: 7")
	require.Contains(t, h.config("b"), "prune-targets: false")
	h.init("c", 0, "--target TARGET --target BUCKET&keep-yearly=7 --key copy.key --standby")
	require.Contains(t, h.config("c"), "prune-targets: true")
}

func TestARestoreShowsTheProgressOfRecoverOnlyAtATerminal(t *testing.T) {
	h := newHosts(t)
	h.run(0, "backup A -r repo --target TARGET")
	const options, bar = "--target TARGET --restore --old-master-off", `blobs +\d+ of 1, .*%`

	tty, shown := terminal(t)
	code := reviewed(t.Context(), strings.Fields(h.expand("zodbrepl init ONB "+options)), &output{}, tty)
	text := shown()
	require.Zero(t, code, text)
	require.Regexp(t, bar, text)
	require.NotRegexp(t, bar, h.init("c", 0, options))
}
