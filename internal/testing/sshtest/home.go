package sshtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// Home is a home directory with a .ssh directory.
type Home struct {
	t   testing.TB
	Dir string
}

// NewHome makes an empty Home and sets $HOME to it, without an agent, until the test ends. The test cannot run in
// parallel.
func NewHome(t *testing.T) *Home {
	t.Helper()
	h := MakeHome(t)
	t.Setenv("HOME", h.Dir)
	t.Setenv("SSH_AUTH_SOCK", "")
	return h
}

// StartTrusted starts a server and makes a Home of a user who trusts the server and is let in. An empty Dir is a new
// directory.
func StartTrusted(t *testing.T, o Options) (*Server, *Home) {
	t.Helper()
	if o.Dir == "" {
		o.Dir = t.TempDir()
	}
	s, h := Start(t, o), NewHome(t)
	h.Trust(s)
	h.AddKey("id_ed25519", s.Key)
	return s, h
}

// MakeHome makes an empty Home for a command that runs with its Env.
func MakeHome(t testing.TB) *Home {
	t.Helper()
	h := &Home{t: t, Dir: t.TempDir()}
	h.check(os.Mkdir(filepath.Join(h.Dir, ".ssh"), 0o700))
	return h
}

// Env returns this process's environment with $HOME set to this home, without an agent.
func (h *Home) Env() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "HOME=") && !strings.HasPrefix(e, "SSH_AUTH_SOCK=") {
			env = append(env, e)
		}
	}
	return append(env, "HOME="+h.Dir)
}

func (h *Home) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// Path returns the path of the file name in .ssh.
func (h *Home) Path(name string) string { return filepath.Join(h.Dir, ".ssh", name) }

// Write writes a file in .ssh with mode 0600 and returns its path.
func (h *Home) Write(name, content string) string {
	h.t.Helper()
	h.check(os.WriteFile(h.Path(name), []byte(content), 0o600))
	return h.Path(name)
}

// Append adds lines to a file in .ssh.
func (h *Home) Append(name, lines string) {
	h.t.Helper()
	old, _ := os.ReadFile(h.Path(name))
	h.Write(name, string(old)+lines)
}

// Trust adds the host keys of servers to known_hosts.
func (h *Home) Trust(servers ...*Server) {
	h.t.Helper()
	for _, s := range servers {
		for _, k := range s.HostKeys {
			h.Append("known_hosts", KnownLine(s.Addr, k.PublicKey()))
		}
	}
}

// TrustAt adds the host keys of a server to known_hosts for another address, such as a Proxy's.
func (h *Home) TrustAt(addr string, s *Server) {
	h.t.Helper()
	for _, k := range s.HostKeys {
		h.Append("known_hosts", KnownLine(addr, k.PublicKey()))
	}
}

// AddKey writes a private key and its .pub, as ssh-keygen does, and returns the path.
func (h *Home) AddKey(name string, k *Key) string {
	h.t.Helper()
	return h.AddEncryptedKey(name, k, "")
}

// AddEncryptedKey is AddKey with a passphrase for the private key.
func (h *Home) AddEncryptedKey(name string, k *Key, passphrase string) string {
	h.t.Helper()
	h.Write(name+".pub", k.Public())
	return h.Write(name, string(k.PEM(h.t, passphrase)))
}

// AddCert writes the certificate of the key name, as ssh-keygen does, and returns its path.
func (h *Home) AddCert(name string, c *ssh.Certificate) string {
	h.t.Helper()
	return h.Write(name+"-cert.pub", string(ssh.MarshalAuthorizedKey(c)))
}
