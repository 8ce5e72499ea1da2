package ssh

import (
	"crypto/rsa"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skeema/knownhosts"
	"golang.org/x/crypto/ssh"
	xknownhosts "golang.org/x/crypto/ssh/knownhosts"

	"zodbrepl/internal/sys/durable"
)

// hostKeys checks the key of one host against known_hosts.
type hostKeys struct {
	host    *hostConfig
	accept  bool // adds the key of an unknown host
	log     *slog.Logger
	db      *knownhosts.HostKeyDB
	refused error // of the last key; the error of a handshake does not always contain it
}

func newHostKeys(host *hostConfig, accept bool, log *slog.Logger) (*hostKeys, error) {
	k := &hostKeys{host: host, accept: accept, log: log}
	var files []string
	for _, f := range host.knownHosts {
		if fi, err := os.Stat(f); err == nil && !fi.IsDir() {
			files = append(files, f)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, k.unreadable(err)
		}
	}
	var err error
	if k.db, err = knownhosts.NewDB(files...); err != nil {
		return nil, k.unreadable(err)
	}
	return k, nil
}

func (k *hostKeys) unreadable(err error) error {
	return unconnected("the known host keys cannot be read").Because(err).
		Remedy("repair that file or its permissions; ssh-keygen -lf FILE lists its keys")
}

// algorithms returns the kinds of keys to ask the host for. The kinds of its known keys come first, so that a host
// with several shows one that can be checked. The others follow, so that the message can name a key that has changed
// its kind; they have ssh's order, so that an unknown host shows both the same key.
func (k *hostKeys) algorithms() []string {
	supported := ssh.SupportedAlgorithms().HostKeys
	slices.SortStableFunc(supported, func(a, b string) int { return preference(a) - preference(b) })
	// SHA-1 is left out, although the key of a line "ssh-rsa" could sign with it as well.
	unsupported := func(a string) bool { return !slices.Contains(supported, a) }
	algos := slices.DeleteFunc(k.db.HostKeyAlgorithms(k.host.keyName), unsupported)
	// A certificate proves nothing without an authority in known_hosts. The library looks only at the kind of the
	// authority's own key, which does not determine the kinds of the keys that it has signed.
	authority := slices.ContainsFunc(k.db.HostKeys(k.host.keyName), isAuthority)
	for _, certificates := range []bool{true, false} {
		for _, a := range supported {
			wanted := strings.Contains(a, "-cert-") == certificates && (authority || !certificates)
			if wanted && !slices.Contains(algos, a) {
				algos = append(algos, a)
			}
		}
	}
	return algos
}

func isAuthority(key knownhosts.PublicKey) bool { return key.Cert }

// check is a ssh.HostKeyCallback. It ignores the address at which the host was reached.
func (k *hostKeys) check(_ string, _ net.Addr, key ssh.PublicKey) error {
	k.refused = k.verdict(key)
	return k.refused
}

// distrust returns the refusal of a key that ssh's configuration excludes, whether or not known_hosts has it.
func (k *hostKeys) distrust(key ssh.PublicKey) error {
	for _, file := range k.host.revoked {
		isRevoked, err := isRevokedIn(file, key)
		if err != nil {
			return unsent("the revoked host keys in %s cannot be read", file).Because(err).
				Remedy("repair that file or its permissions, or correct RevokedHostKeys in ssh's configuration")
		}
		if isRevoked {
			return k.revoked(key, file)
		}
	}

	if bits := rsaBits(key); bits != 0 && bits < k.host.leastRSABits {
		return unsent("host key of %s has %d bits, and RequiredRSASize in ssh's configuration is %d", k.host.keyName,
			bits, k.host.leastRSABits).Remedy("give the host a longer key, and put that into known_hosts")
	}
	if cert, ok := key.(*ssh.Certificate); ok && !allows(k.host.algorithms.signatures, cert.Signature.Format) {
		return unsent("host certificate of %s is signed with %s, which CASignatureAlgorithms in ssh's "+
			"configuration excludes", k.host.keyName, cert.Signature.Format).
			Remedy("sign the key of the host again, with an allowed algorithm")
	}
	return nil
}

// rsaBits returns the length of an RSA key, and 0 for any other kind.
func rsaBits(key ssh.PublicKey) int {
	if key, ok := plainKey(key).(ssh.CryptoPublicKey); ok {
		if key, ok := key.CryptoPublicKey().(*rsa.PublicKey); ok {
			return key.N.BitLen()
		}
	}
	return 0
}

func (k *hostKeys) revoked(key ssh.PublicKey, where string) error {
	return unsent("host key of %s is revoked: %s", k.host.keyName, fingerprint(key)).Because(errors.New(where)).
		Remedy("do not connect: another person may have that key. Give the host a new one, and put that into " +
			"known_hosts")
}

func (k *hostKeys) verdict(key ssh.PublicKey) error {
	if err := k.distrust(key); err != nil {
		return err
	}
	err := k.db.HostKeyCallback()(k.host.keyName, &net.TCPAddr{IP: net.IPv4zero}, key)
	var revoked *xknownhosts.RevokedError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &revoked):
		return k.revoked(key, fmt.Sprintf("%s:%d", revoked.Revoked.Filename, revoked.Revoked.Line))
	case !errors.As(err, new(*xknownhosts.KeyError)):
		return unsent("host certificate of %s is not valid: %s", k.host.keyName, fingerprint(key)).Because(err).
			Remedy("check the expiry date and the host names of the certificate, on that host: " +
				"ssh-keygen -Lf /etc/ssh/ssh_host_*-cert.pub")
	}
	if known := slices.DeleteFunc(k.db.HostKeys(k.host.keyName), isAuthority); len(known) > 0 {
		return k.changed(key, known)
	}
	if k.knownWithoutPort(key) {
		return nil
	}
	if !k.accept {
		return unsent("host key of %s is not known: the host presents %s", k.host.keyName, fingerprint(key)).
			Remedy("compare the fingerprint, on that host: ssh-keygen -lf /etc/ssh/ssh_host_%s_key.pub\n"+
				"if it is the same: run the command once with --accept-new-host-key", shortType(key))
	}
	if err := k.add(key); err != nil {
		return unsent("host key of %s cannot be written into %s", k.host.keyName, k.file()).Because(err).
			Remedy("give this user permission to write that file\notherwise set another file with UserKnownHostsFile")
	}
	k.log.Warn("a host key that was not known is accepted from now on", "host", k.host.keyName,
		"key", fingerprint(key), "file", k.file())
	return nil
}

// knownWithoutPort reports whether the key is known for the host at the default port. Like ssh, verdict accepts such a
// key at another port for which no key is known, and writes nothing. A HostKeyAlias has no port.
func (k *hostKeys) knownWithoutPort(key ssh.PublicKey) bool {
	host, port, err := net.SplitHostPort(k.host.keyName)
	return err == nil && port != "22" &&
		k.db.HostKeyCallback()(net.JoinHostPort(host, "22"), &net.TCPAddr{IP: net.IPv4zero}, key) == nil
}

func (k *hostKeys) changed(key ssh.PublicKey, known []knownhosts.PublicKey) error {
	var want []string
	for _, w := range known {
		want = append(want, fingerprint(w.PublicKey))
	}
	name := knownhosts.Normalize(k.host.keyName)
	return unsent("HOST KEY OF %s HAS CHANGED: the host presents %s, expected %s", k.host.keyName, fingerprint(key),
		strings.Join(want, " or ")).
		Remedy("another host may have answered; compare the fingerprint, on that host: "+
			"ssh-keygen -lf /etc/ssh/ssh_host_%s_key.pub\n"+
			"only if the host was reinstalled: ssh-keygen -R '%s' -f %s, then run the command once with "+
			"--accept-new-host-key", shortType(key), name, k.file())
}

// file returns the file to which a new key is added.
func (k *hostKeys) file() string {
	if len(k.host.knownHosts) == 0 {
		return filepath.Join(homeDir(), ".ssh", "known_hosts")
	}
	return k.host.knownHosts[0]
}

// add appends the key of the host to the file. A crash leaves the file unchanged, with the line, or with a part of
// it. A bad line invalidates no other line, and the key is unknown then.
func (k *hostKeys) add(key ssh.PublicKey) error {
	name := knownhosts.Normalize(k.host.keyName)
	if k.host.hashKnownHosts {
		name = xknownhosts.HashHostname(name)
	}
	line := []byte(name + " " + strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) + "\n")
	path := k.file()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := durable.Open(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	last := make([]byte, 1)
	if n, _ := f.ReadAt(last, fi.Size()-1); n == 1 && last[0] != '\n' {
		line = append([]byte("\n"), line...)
	}
	if _, err := f.Write(line); err != nil {
		return err
	}
	return errors.Join(f.Sync(), durable.SyncDir(filepath.Dir(path)))
}

func fingerprint(key ssh.PublicKey) string {
	key = plainKey(key)
	return fmt.Sprintf("%s (%s)", ssh.FingerprintSHA256(key), shortType(key))
}

// keyKinds are the kinds of keys in ssh's order, as the names of sshd's key files contain them.
var keyKinds = []string{"ed25519", "ecdsa", "rsa"}

// preference returns the place of an algorithm in keyKinds. Any other kind counts as the last.
func preference(algorithm string) int {
	return slices.IndexFunc(keyKinds, func(kind string) bool {
		return strings.Contains(algorithm, kind) || kind == "rsa"
	})
}

func shortType(key ssh.PublicKey) string { return keyKinds[preference(key.Type())] }
