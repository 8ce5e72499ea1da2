package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/ssh"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/internal/testing/testkit"
)

func TestAPreflightTriesTheConnection(t *testing.T) {
	p := newPair(t, sshtest.Options{})
	t.Setenv("ZODBREPL_NOW", "")
	t.Setenv("ZODBREPL_MIN_FREE", "1")
	sees := func(code int, target, text string) {
		t.Helper()
		stdout, stderr := p.run(code, "check", "--preflight", "-f", "Data.fs", "-r", "repo", "--target", target)
		require.Contains(t, stdout, text)
		require.Contains(t, stdout, "repo can be written and read", "the other places are tried, too")
		require.Empty(t, stderr)
	}
	sees(0, p.url(), "OK - "+p.url()+" can be written and read\n")
	left, err := os.ReadDir(p.server.Dir)
	require.NoError(t, err)
	require.Empty(t, left)
	sees(2, p.url()+"/none", "does not exist")

	own := []ssh.PublicKey{p.server.Key.Signer.PublicKey()}
	other := sshtest.Start(t, sshtest.Options{Dir: t.TempDir(), Authorized: own,
		Without: []string{"fsync@openssh.com"}})
	readOnly := sshtest.Start(t, sshtest.Options{Dir: other.Dir, ReadOnly: true, Authorized: own})
	sees(2, other.URL(other.Dir), "CRITICAL - host key of ")
	known := sshtest.KnownLine(other.Addr, other.HostKeys[0].PublicKey()) +
		sshtest.KnownLine(readOnly.Addr, readOnly.HostKeys[0].PublicKey())
	require.NoError(t, os.WriteFile(filepath.Join(os.Getenv("HOME"), ".ssh", "known_hosts"), []byte(known), 0o600))
	sees(1, other.URL(other.Dir), "the server does not support fsync@openssh.com")

	if testkit.IsRoot(t) {
		require.NoError(t, os.Chown(other.Dir, 0, zope))
		sees(1, other.URL(other.Dir), "do not get the group of the directory")
		require.NoError(t, os.Chown(other.Dir, 0, 0))
	}

	// A standby may follow a repository that its account can only read.
	p.run(0, "ship", "-r", "repo", "--target", other.Dir)
	stdout, _ := p.run(0, "check", "--preflight", "-f", "new.fs", "--from", readOnly.URL(other.Dir))
	require.Contains(t, stdout, "is read-only for this account")
	require.Contains(t, stdout, "can be followed")
}

func TestAPreflightLooksAtTheRightsOfAllAccounts(t *testing.T) {
	a := newAccounts(t, 0o022)
	for _, c := range []struct {
		name     string
		user     int
		uid, gid int // of the repository
		mode     os.FileMode
		code     int
		says     string
	}{
		{"zope's own", zope, zope, zope, 0o755, 0, "OK - "},
		{"root tries what zope will do", 0, zope, zope, 0o755, 1, "belongs to 12345"},
		{"root's", zope, 0, 0, 0o755, 2, "cannot be written"},
		{"that of an account which ships, without its group", zope, 1, zope, 0o770, 1, "does not allow"},
		{"that of an account which is not in the group", zope, 1, zope, 0o770 | os.ModeSetgid, 1,
			"not in the directory's group"},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.NoError(t, os.Chown(a.path("one/repo"), c.uid, c.gid))
			require.NoError(t, os.Chmod(a.path("one/repo"), c.mode))
			cmd := a.command(t.Context(), c.user, "check --preflight --min-free 1 -f one/Data.fs -r one/repo")
			out, _ := cmd.CombinedOutput()
			require.Equal(t, c.code, cmd.ProcessState.ExitCode(), "%s", out)
			require.Contains(t, string(out), c.says)
		})
	}
}
