package app

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/textfile"
)

// admitClients lets only clients connect whose certificate, or its authority, is in a file or a directory.
func admitClients(server *tls.Config, path string, log *slog.Logger) error {
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	if fi, err := os.Stat(path); err == nil && fi.IsDir() {
		return admitDirectory(server, path, log)
	}
	known, err := textfile.Read(path)
	if err == nil && !server.ClientCAs.AppendCertsFromPEM(known) {
		err = fault.New(fault.Usage, "--zeo-clients: %s has no certificate", path)
	}
	return err
}

// admitDirectory reads the directory for each connection, so that a change needs no restart.
func admitDirectory(server *tls.Config, dir string, log *slog.Logger) error {
	if _, err := certificatesIn(dir); err != nil {
		return err
	}
	server.SessionTicketsDisabled = true // a ticket would outlive its certificate
	template := server.Clone()
	server.GetConfigForClient = func(*tls.ClientHelloInfo) (c *tls.Config, err error) {
		c = template.Clone()
		if c.ClientCAs, err = certificatesIn(dir); err != nil {
			log.Warn("a client was refused: the certificates of the clients cannot be read", "err", err)
		}
		return c, err
	}
	return nil
}

// certificatesIn returns the certificates that ZEO trusts in a directory: OpenSSL finds only those that are named by
// a hash. To trust the others would admit clients that the master refuses.
func certificatesIn(dir string) (*x509.CertPool, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	pool, found, hashed := x509.NewCertPool(), false, regexp.MustCompile(`^[0-9a-f]{8}\.[0-9]+$`)
	for _, e := range entries {
		if !hashed.MatchString(e.Name()) {
			continue
		}
		text, err := textfile.Read(filepath.Join(dir, e.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the link to a removed certificate stays
			return nil, err
		}
		found = pool.AppendCertsFromPEM(text) || found
	}
	if !found {
		return nil, fault.New(fault.Usage, "--zeo-clients: %s has no certificate that is named by its hash", dir).
			Remedy("put the certificates there as NAME.pem, and link them as ZEO needs it: openssl rehash %s", dir)
	}
	return pool, nil
}
