package web

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/fault"
)

func TestUsersAndCertificatesAreReadAsEditorsSaveThem(t *testing.T) {
	for how, save := range map[string]func(string) string{
		"BOM":    func(s string) string { return "\ufeff" + s },
		"CR":     func(s string) string { return "# first\r" + strings.ReplaceAll(s, "\n", "\r") },
		"UTF-16": func(s string) string { return "\xfe\xff\x00" + strings.Join(strings.Split(s, ""), "\x00") },
	} {
		t.Chdir(t.TempDir())
		htpasswd(t, "users", "anna", "secret")
		certify(t, "cert", "key", 1)
		for _, file := range []string{"users", "cert", "key"} {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(file, []byte(save(string(text))), 0o600))
		}
		users, err := readUsers("users")
		require.NoError(t, err, how)
		require.Contains(t, users, "anna", how)
		_, err = TLS("cert", "key", nil)
		require.NoError(t, err, how)
	}
}

func TestALineOfUsersWithoutAColonIsNotQuoted(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("users", []byte("anna hush\n"), 0o600))
	_, err := readUsers("users")
	require.ErrorContains(t, err, "users:1:")
	require.NotContains(t, fault.Explain(err), "hush")
}
