package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"
)

func TestConfigCheckLoadsTheFilesOfTheServers(t *testing.T) {
	s := newOffsite(t, "directory")
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	require.NoError(t, err)
	for name, text := range map[string]string{"empty": "", "good": "ann:" + string(hash)} {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	for settings, want := range map[string]string{
		"http-users: empty":                                   "has no user",
		"tls-cert: empty\ntls-key: empty":                     "tls-cert of .*PEM",
		"zeo-cert: empty\nzeo-key: empty\nzeo-clients: empty": "(?s)zeo-cert of .*PEM.*has no certificate",
	} {
		s.configure(settings)
		require.Regexp(t, want, s.run(0, "config check"))
		require.Regexp(t, want, s.run(1, "check --preflight --min-free 1M"))
	}
	s.configure("http-users: empty")
	t.Setenv("ZODBREPL_HTTP_USERS", "good")
	require.NotContains(t, s.run(0, "config check"), "has no user")
}

func TestConfigCheckAcceptsAServerFileOfAnotherAccount(t *testing.T) {
	a := newAccounts(t, 0o022)
	require.NoError(t, os.WriteFile(a.path("secret"), nil, 0o600))
	require.NoError(t, os.WriteFile(a.path("z"), []byte("{data: /d, from: /r, http-users: secret, tls-cert: secret, "+
		"tls-key: secret, zeo-cert: secret, zeo-key: secret, zeo-clients: secret}"), 0o644))
	out, err := a.command(t.Context(), zope, "config check --config z").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "no error")
}
