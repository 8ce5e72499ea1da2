package main

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// certify writes a new certificate for the host zeo, with its key, into a file.
func certify(t *testing.T, path string) tls.Certificate {
	public, key, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"zeo"},
		NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(nil, template, template, public, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	require.NoError(t, os.WriteFile(path, text, 0o600))
	pair, err := tls.X509KeyPair(text, text)
	require.NoError(t, err)
	return pair
}

// isGreeted reports whether the server at an address speaks ZEO through TLS with a client.
func isGreeted(t *testing.T, address string, server, client tls.Certificate) bool {
	trusted := x509.NewCertPool()
	trusted.AddCert(server.Leaf)
	conn, err := tls.Dial("tcp", address, &tls.Config{RootCAs: trusted, ServerName: "zeo",
		Certificates: []tls.Certificate{client}})
	require.NoError(t, err, "the server has TLS")
	defer conn.Close()
	hello := make([]byte, 6)
	_, err = io.ReadFull(conn, hello)
	return err == nil && string(hello[4:]) == "Z5"
}

func TestSeveralDatabasesAreNeverServedWithoutTheirTLS(t *testing.T) {
	dir := t.TempDir()
	data, config := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "zodbrepl.yaml")
	require.NoError(t, grow(data, true, 1, 300, "", false))
	server, client := certify(t, dir+"/server.pem"), certify(t, dir+"/client.pem")
	configure := func(all, second string) {
		require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "%s\nstorages:\n  a: {data: %s}\n"+
			"  b: {data: %[2]s, zeo-storage: b, %s}\n", all, data, second), 0o644))
	}
	settings := []string{"zeo-cert: " + dir + "/server.pem", "zeo-key: " + dir + "/server.pem",
		"zeo-clients: " + dir + "/client.pem"}
	configure(strings.Join(settings, "\n"), "")
	address := addressOf(t, start(t, "serve", "--config", config, "--zeo", "127.0.0.1:0"))
	require.True(t, isGreeted(t, address, server, client))
	require.False(t, isGreeted(t, address, server, server))

	for _, c := range []struct{ second, args, says string }{
		{strings.Join(settings, ", "), "--zeo :0", "the databases differ in zeo-cert"},
		{"", "--zeo :0 --tls-cert c --tls-key k", "--tls-cert cannot be used with --zeo"},
		{"", "--http :0 --zeo-cert c", "--zeo-cert requires --zeo"},
	} {
		configure("", c.second)
		code, _, stderr := runHere(t, append([]string{"serve", "--config", config}, strings.Fields(c.args)...)...)
		require.Equal(t, 2, code, stderr)
		require.Contains(t, stderr, c.says)
	}
}

// OpenSSL, and so ZEO, knows only the files of a directory that are named by a hash.
func TestTheCertificatesOfClientsMayBeInADirectory(t *testing.T) {
	dir, clients := t.TempDir(), t.TempDir()
	data := filepath.Join(dir, "Data.fs")
	require.NoError(t, grow(data, true, 1, 300, "", false))
	server := certify(t, dir+"/server.pem")
	first, second := certify(t, clients+"/first.pem"), certify(t, clients+"/second.pem")
	args := []string{"serve", "--data", data, "--zeo", "127.0.0.1:0", "--zeo-cert", dir + "/server.pem", "--zeo-key",
		dir + "/server.pem", "--zeo-clients", clients + "/"}
	code, _, stderr := runHere(t, args...)
	require.Equal(t, 2, code)
	require.Contains(t, stderr, "openssl rehash "+clients)

	require.NoError(t, os.Symlink("first.pem", clients+"/0a1b2c3d.0"))
	address := addressOf(t, start(t, args...))
	require.True(t, isGreeted(t, address, server, first))
	require.False(t, isGreeted(t, address, server, second))
	require.NoError(t, os.Symlink("second.pem", clients+"/0a1b2c3d.1"))
	require.NoError(t, os.Remove(clients+"/first.pem"))
	require.True(t, isGreeted(t, address, server, second))
	require.False(t, isGreeted(t, address, server, first))
}

func TestAStandbyServesTheBlobsThatItDoesNotCopy(t *testing.T) {
	dir := t.TempDir()
	data, repo, shared := filepath.Join(dir, "Data.fs"), filepath.Join(dir, "repo"), filepath.Join(dir, "shared")
	require.NoError(t, os.Mkdir(repo, 0o755))
	require.NoError(t, grow(data, true, 1, 300, "", false))
	zodbrepl(t, "backup", "-f", data, "-r", repo)
	require.NoError(t, filestorage.MakeBlobDir(shared, filestorage.Lawn))
	blob := filepath.Join(shared, filestorage.Lawn.Path(1, 1))
	require.NoError(t, os.MkdirAll(filepath.Dir(blob), 0o755))
	require.NoError(t, os.WriteFile(blob, []byte("shared content"), 0o444))

	p := start(t, "watch", "--from", repo, "--data", dir+"/standby.fs", "--no-blobs", "--zeo", "127.0.0.1:0",
		"--zeo-blobs", shared)
	conn, err := net.Dial("tcp", addressOf(t, p))
	require.NoError(t, err)
	defer conn.Close()
	const one = "C\x08\x00\x00\x00\x00\x00\x00\x00\x01"
	for _, m := range []string{"Z5", "(K\x01\x89U\x08registerU\x011\x88\x86t.",
		"(K\x02\x89U\x08sendBlob" + one + one + "\x86t."} {
		_, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(m))), m...))
		require.NoError(t, err)
	}
	var got string
	for b := make([]byte, 1<<10); strings.Count(got, ".reply") < 2; {
		n, err := conn.Read(b)
		require.NoError(t, err)
		got += string(b[:n])
	}
	require.Contains(t, got, "shared content")
	require.Zero(t, p.stop(t, os.Interrupt), p.stderr.String())
	require.FileExists(t, blob)
}
