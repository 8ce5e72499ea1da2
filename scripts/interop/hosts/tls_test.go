//go:build interop

package hosts

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"zodbrepl/internal/testing/testkit"
)

// A standby that answers with TLS, and to users only, is still the one that keepalived and a load balancer find.
func TestAStandbyAnswersWithTLSAndAPassword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	share, master, standby := mkdir(t, dir, "share"), filepath.Join(dir, "master.fs"), filepath.Join(dir, "standby.fs")
	commit(t, master, 4)
	good(t, "backup", "-f", master, "-r", share)

	address := testkit.FreeAddress(t)
	example := httptest.NewTLSServer(nil) // its certificate is for 127.0.0.1
	defer example.Close()
	key, err := x509.MarshalPKCS8PrivateKey(example.TLS.Certificates[0].PrivateKey)
	require.NoError(t, err)
	hash, err := bcrypt.GenerateFromPassword([]byte("engine"), bcrypt.MinCost)
	require.NoError(t, err)
	n := newNotified(t, dir, standby, share)
	config := fmt.Sprintf("tls-cert: %[1]s/cert.pem\ntls-key: %[1]s/key.pem\nhttp-users: %[1]s/users\n", dir) +
		strings.Replace(bytesOf(t, filepath.Join(dir, "zodbrepl.yaml")), ":8001", address, 1)
	for file, content := range map[string]string{"zodbrepl.yaml": config, "users": "ada:" + string(hash) + "\n",
		"cert.pem": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: example.Certificate().Raw})),
		"key.pem":  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600))
	}
	w := exec.Command(binary, "watch", "--config", filepath.Join(dir, "zodbrepl.yaml"), "--storage", "main")
	require.NoError(t, w.Start())
	t.Cleanup(func() { _, _ = w.Process.Kill(), w.Wait() })
	until(t, "healthy", func() bool { return finish(t, exec.Command(n.check, "main")).code == 0 })

	curl := func(path string, options ...string) string {
		options = append(options, "--cacert", filepath.Join(dir, "cert.pem"), "--path-as-is", "-sSw", " %{http_code}",
			"https://"+address+path)
		return finish(t, exec.Command("curl", options...)).stdout
	}
	require.Equal(t, "OK\n 200", curl("/healthz"))
	require.Contains(t, curl("/metrics"), " 401")
	require.Contains(t, curl("/metrics", "-u", "ada:difference"), " 401")
	require.Contains(t, curl("/metrics", "-u", "ada:engine"), "\nzodbrepl_healthy{")
	require.Contains(t, curl("/../../etc/passwd", "-u", "ada:engine"), " 404")
	require.Contains(t, curl("/healthz", "-u", "ada:engine", "-d", "x=1"), " 405")
	require.Contains(t, curl("/metrics", "-u", "ada:engine", "-H", "Host: evil.example"), " 421")
	require.Equal(t, "OK\n 200", curl("/healthz", "-u", "ada:engine", "-H", "Host: evil.example"))
}
