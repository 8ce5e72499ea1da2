package ssh_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	cryptossh "golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/ssh"
)

// hurried has timeouts that only end a hang.
var hurried = ssh.Timing{Dial: sshtest.Watchdog, Handshake: sshtest.Watchdog, Alive: sshtest.Watchdog}

// reach connects to a server, starts SFTP, and closes the connection again.
func reach(t *testing.T, s *sshtest.Server, o ssh.Options) error {
	t.Helper()
	host, port, err := net.SplitHostPort(s.Addr)
	require.NoError(t, err)
	o.Timing = hurried
	return connect(t, ssh.Host{User: sshtest.User, Name: host, Port: port}, o)
}

func connect(t *testing.T, h ssh.Host, o ssh.Options) error {
	t.Helper()
	conn, err := ssh.Dial(t.Context(), h, o)
	if err != nil {
		require.Nil(t, conn)
		return err
	}
	defer conn.Close()
	_, _, err = conn.OpenSubsystem("sftp")
	return err
}

// refused requires an error that names a remedy and the state, and that is no failure of the network.
func refused(t *testing.T, err error, says ...string) {
	t.Helper()
	require.Error(t, err)
	for _, text := range says {
		require.Contains(t, fault.Explain(err), text)
	}
	require.NotEmpty(t, fault.Next(err))
	require.NotEmpty(t, fault.Kept(err))
	require.False(t, errors.As(err, new(*ssh.LineError)), "it would be tried again")
}

func TestHostKeys(t *testing.T) {
	key := func(kind string) *sshtest.Key { return sshtest.NewKey(t, kind) }
	ed, ec, rsa, other := key("ed25519"), key("ecdsa"), key("rsa"), key("ed25519")
	ca, ecCA := key("ed25519"), key("ecdsa")
	line := func(s *sshtest.Server, k *sshtest.Key) string { return sshtest.KnownLine(s.Addr, k.Signer.PublicKey()) }
	hashed := func(s *sshtest.Server, k *sshtest.Key) string {
		return knownhosts.HashHostname(knownhosts.Normalize(s.Addr)) + " " + k.Public()
	}
	marked := func(mark string, s *sshtest.Server, k *sshtest.Key) string { return mark + " " + line(s, k) }
	cert := func(change func(*cryptossh.Certificate), names ...string) *cryptossh.Certificate {
		return ca.Sign(t, cryptossh.HostCert, ed, change, names...)
	}
	for _, c := range []struct {
		name  string
		keys  []*sshtest.Key         // of the host
		cert  *cryptossh.Certificate // of its first key
		known func(s *sshtest.Server) string
		says  []string // of the refusal; nil: it is reached
	}{
		{"the key is known", []*sshtest.Key{ed}, nil, func(s *sshtest.Server) string { return line(s, ed) }, nil},
		{"its line is hashed", []*sshtest.Key{ed}, nil, func(s *sshtest.Server) string { return hashed(s, ed) }, nil},
		{"the host has several, and the last kind is known", []*sshtest.Key{ed, ec, rsa}, nil,
			func(s *sshtest.Server) string { return line(s, rsa) }, nil},
		{"the host has several, and an old key of another kind is in the file too", []*sshtest.Key{ed, rsa}, nil,
			func(s *sshtest.Server) string { return line(s, ec) + line(s, rsa) }, nil},
		{"several lines for one kind", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return line(s, other) + line(s, ed) }, nil},
		{"a line for several names, with a pattern", []*sshtest.Key{ed}, nil, func(s *sshtest.Server) string {
			return "bms1,[127.0.0.*]:" + s.Port() + " " + ed.Public()
		}, nil},
		{"bad lines elsewhere in the file", []*sshtest.Key{ed}, nil, func(s *sshtest.Server) string {
			return "bms1 ssh-ed25519 AAAAnonsense\n\n# a comment\nonly-a-name\n|1|bad|bad ssh-rsa x\n" +
				"@unknown-marker bms2 ssh-rsa AAAA\nbms3 ssh-dss AAAAB3NzaC1kc3MAAAABAA==\n" + line(s, ed) +
				"bms4 ssh-ed25519"
		}, nil},
		{"no line feed at the end", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return strings.TrimSuffix(line(s, ed), "\n") }, nil},
		{"carriage returns", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return strings.ReplaceAll(line(s, ed), "\n", "\r\n") }, nil},
		{"a certificate of a known authority", []*sshtest.Key{ed}, cert(nil, "127.0.0.1"),
			func(s *sshtest.Server) string { return "@cert-authority * " + ca.Public() }, nil},
		{"a certificate of a known authority with another kind of key", []*sshtest.Key{ed},
			ecCA.Sign(t, cryptossh.HostCert, ed, nil, "127.0.0.1"),
			func(s *sshtest.Server) string { return "@cert-authority * " + ecCA.Public() }, nil},

		{"the host is known without a port", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "127.0.0.1 " + ed.Public() }, nil},
		{"the host has several keys, and the one that ssh asks for is known without a port",
			[]*sshtest.Key{rsa, ec, ed}, nil,
			func(s *sshtest.Server) string { return "127.0.0.1 " + ed.Public() }, nil},

		{"the host is unknown", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "bms1 " + ed.Public() },
			[]string{"not known", ed.Fingerprint(), "ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub",
				"--accept-new-host-key"}},
		{"the host is known at another port", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "[127.0.0.1]:1 " + ed.Public() },
			[]string{"not known", ed.Fingerprint()}},
		{"the host is known without a port, with another key", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "127.0.0.1 " + other.Public() },
			[]string{"not known", ed.Fingerprint()}},
		{"the host is known without a port, and at this port with another key", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "127.0.0.1 " + ed.Public() + line(s, other) },
			[]string{"HAS CHANGED", ed.Fingerprint(), other.Fingerprint()}},
		{"the file holds nothing but a bad line", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "bms1 ssh-ed25519 AAAAnonsense" },
			[]string{"cannot be read", "known_hosts", "line 1", "repair"}},
		{"the file is empty", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return "" }, []string{"not known"}},
		{"the key is another one", []*sshtest.Key{ed}, nil, func(s *sshtest.Server) string { return line(s, other) },
			[]string{"HAS CHANGED", ed.Fingerprint(), other.Fingerprint(), "ssh-keygen -R", "known_hosts"}},
		{"the key is another one, and the line is hashed", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return hashed(s, other) },
			[]string{"HAS CHANGED", ed.Fingerprint(), other.Fingerprint()}},
		{"the key is of another kind than the known one", []*sshtest.Key{ec}, nil,
			func(s *sshtest.Server) string { return line(s, ed) },
			[]string{"HAS CHANGED", ec.Fingerprint(), ed.Fingerprint()}},
		{"the key is revoked", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return marked("@revoked", s, ed) + line(s, ed) },
			[]string{"revoked", ed.Fingerprint()}},
		{"the key is revoked everywhere", []*sshtest.Key{ed}, nil,
			func(s *sshtest.Server) string { return line(s, ed) + "@revoked * " + ed.Public() },
			[]string{"revoked", ed.Fingerprint()}},
		{"a certificate of an unknown authority", []*sshtest.Key{ed}, cert(nil, "127.0.0.1"),
			func(s *sshtest.Server) string { return "@cert-authority * " + other.Public() },
			[]string{ed.Fingerprint()}},
		{"a certificate for another host", []*sshtest.Key{ed}, cert(nil, "bms9"),
			func(s *sshtest.Server) string { return "@cert-authority * " + ca.Public() },
			[]string{"certificate", "ssh-keygen -Lf"}},
		{"a certificate that is over", []*sshtest.Key{ed},
			cert(func(c *cryptossh.Certificate) { c.ValidBefore = c.ValidAfter + 60 }, "127.0.0.1"),
			func(s *sshtest.Server) string { return "@cert-authority * " + ca.Public() },
			[]string{"certificate", "expired"}},
		{"a certificate of an authority that is revoked", []*sshtest.Key{ed}, cert(nil, "127.0.0.1"),
			func(s *sshtest.Server) string {
				return "@cert-authority * " + ca.Public() + "@revoked * " + ca.Public()
			}, []string{"revoked"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := sshtest.Options{HostCert: c.cert}
			for _, k := range c.keys {
				o.HostKeys = append(o.HostKeys, k.Signer)
			}
			h, home := sshtest.StartTrusted(t, o)
			known := c.known(h)
			home.Write("known_hosts", known)
			err := reach(t, h, ssh.Options{})
			if c.says == nil {
				require.NoError(t, err)
				return
			}
			refused(t, err, c.says...)
			require.Empty(t, h.Users(), "no key of ours is shown to a host that is not known")
			after, err := os.ReadFile(home.Path("known_hosts"))
			require.NoError(t, err)
			require.Equal(t, known, string(after))
		})
	}
}

func TestAcceptNewAddsAnUnknownKeyOnceAndNoOther(t *testing.T) {
	for _, before := range []string{"", "# a comment\n",
		"bms1 " + sshtest.NewKey(t, "rsa").Public() + "bms2 ssh-ed25519 AAAAnonsense"} {
		h, home := sshtest.StartTrusted(t, sshtest.Options{})
		home.Write("known_hosts", before)
		accept := ssh.Options{AcceptNew: true}
		require.NoError(t, reach(t, h, accept))
		lines, err := os.ReadFile(home.Path("known_hosts"))
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(string(lines), before))
		// Only the key is compared: the system's configuration may want the name hashed.
		require.Contains(t, string(lines), string(cryptossh.MarshalAuthorizedKey(h.HostKeys[0].PublicKey())))
		require.NoError(t, reach(t, h, ssh.Options{}), "it is known from now on")
		require.NoError(t, reach(t, h, accept))
		again, err := os.ReadFile(home.Path("known_hosts"))
		require.NoError(t, err)
		require.Equal(t, string(lines), string(again), "it is written once")

		other, home := sshtest.StartTrusted(t, sshtest.Options{})
		home.Write("known_hosts", sshtest.KnownLine(other.Addr, h.HostKeys[0].PublicKey()))
		refused(t, reach(t, other, accept), "HAS CHANGED")
	}
	// Without a .ssh.
	h, home := sshtest.StartTrusted(t, sshtest.Options{})
	home.Write("config", "IdentityFile "+home.Path("id_ed25519")+"\nUserKnownHostsFile ~/new/known\n")
	require.NoError(t, reach(t, h, ssh.Options{AcceptNew: true}))
	require.FileExists(t, home.Dir+"/new/known")
}

func TestKeysOfTheUser(t *testing.T) {
	good, other, ca := sshtest.NewKey(t, "ed25519"), sshtest.NewKey(t, "rsa"), sshtest.NewKey(t, "ed25519")
	inAgent := func(keys ...*sshtest.Key) (added []agent.AddedKey) {
		for _, k := range keys {
			added = append(added, agent.AddedKey{PrivateKey: k.Private})
		}
		return added
	}
	many := func(n int) (keys []*sshtest.Key) {
		for range n {
			keys = append(keys, sshtest.NewKey(t, "ed25519"))
		}
		return keys
	}
	expired := func(c *cryptossh.Certificate) { c.ValidBefore = c.ValidAfter + 60 }
	for _, c := range []struct {
		name  string
		files func(h *sshtest.Home)
		agent []agent.AddedKey
		says  []string // nil: we are let in
	}{
		{"a key in the usual file", func(h *sshtest.Home) { h.AddKey("id_ed25519", good) }, nil, nil},
		{"a key in the agent", func(h *sshtest.Home) {}, inAgent(good), nil},
		{"the agent has another key, a file the right one",
			func(h *sshtest.Home) { h.AddKey("id_ed25519", good) }, inAgent(other), nil},
		{"a file has another key, the agent the right one",
			func(h *sshtest.Home) { h.AddKey("id_rsa", other) }, inAgent(good), nil},
		{"an encrypted key that the agent has",
			func(h *sshtest.Home) { h.AddEncryptedKey("id_ed25519", good, "secret") }, inAgent(other, good), nil},
		{"an encrypted key beside the right one", func(h *sshtest.Home) {
			h.AddEncryptedKey("id_rsa", other, "secret")
			h.AddKey("id_ed25519", good)
		}, nil, nil},
		{"a key under a name of its own", func(h *sshtest.Home) {
			h.AddKey("backup", good)
			h.Write("config", "Host 127.0.0.1\n  IdentityFile ~/.ssh/backup\n")
		}, nil, nil},
		{"the agent has more keys than the server checks, the configuration names the right one",
			func(h *sshtest.Home) {
				h.Write("backup.pub", good.Public())
				h.Write("config", "Host 127.0.0.1\n  IdentityFile ~/.ssh/backup\n  IdentitiesOnly yes\n")
			}, inAgent(append(many(8), good)...), nil},
		{"the agent has more keys than the server checks, the usual file the right one",
			func(h *sshtest.Home) { h.AddKey("id_ed25519", good) },
			inAgent(many(8)...), nil},
		{"another key with a certificate", func(h *sshtest.Home) {
			h.AddKey("id_rsa", other)
			h.AddCert("id_rsa", ca.Sign(t, cryptossh.UserCert, other, nil, sshtest.User))
		}, nil, nil},
		{"a certificate under a name of its own", func(h *sshtest.Home) {
			h.AddKey("id_rsa", other)
			h.AddCert("granted", ca.Sign(t, cryptossh.UserCert, other, nil, sshtest.User))
			h.Write("config", "CertificateFile ~/.ssh/granted-cert.pub\n")
		}, nil, nil},
		{"a certificate in the agent", func(h *sshtest.Home) {},
			[]agent.AddedKey{{PrivateKey: other.Private,
				Certificate: ca.Sign(t, cryptossh.UserCert, other, nil, sshtest.User)}}, nil},
		{"a certificate for an encrypted key that the agent has", func(h *sshtest.Home) {
			h.AddEncryptedKey("id_rsa", other, "secret")
			h.AddCert("id_rsa", ca.Sign(t, cryptossh.UserCert, other, nil, sshtest.User))
		}, inAgent(other), nil},

		{"nothing at all",
			func(h *sshtest.Home) {}, nil,
			[]string{"no usable key", "no key was found", "no agent", "authorized_keys"}},
		{"another key",
			func(h *sshtest.Home) { h.AddKey("id_rsa", other) }, nil,
			[]string{"no usable key", other.Fingerprint(), "authorized_keys"}},
		{"an empty agent",
			func(h *sshtest.Home) {}, []agent.AddedKey{}, []string{"no usable key", "the agent has no key"}},
		{"an encrypted key without an agent",
			func(h *sshtest.Home) { h.AddEncryptedKey("id_ed25519", good, "secret") }, nil,
			[]string{"no usable key", "id_ed25519 is encrypted and not in the agent", "ssh-add"}},
		{"a file that holds no key",
			func(h *sshtest.Home) { h.Write("id_ed25519", "nonsense") }, nil,
			[]string{"id_ed25519 contains no usable key"}},
		{"a public key that the agent does not have", func(h *sshtest.Home) {
			h.Write("id_ed25519.pub", good.Public())
			h.Write("config", "IdentityFile ~/.ssh/id_ed25519.pub\n")
		}, inAgent(other), []string{"no usable key", "the agent does not have"}},
		{"a certificate that is over", func(h *sshtest.Home) {
			h.AddKey("id_rsa", other)
			h.AddCert("id_rsa", ca.Sign(t, cryptossh.UserCert, other, expired, sshtest.User))
		}, nil, []string{"no usable key", "id_rsa-cert.pub expired at"}},
		{"a certificate for another user", func(h *sshtest.Home) {
			h.AddKey("id_rsa", other)
			h.AddCert("id_rsa", ca.Sign(t, cryptossh.UserCert, other, nil, "root"))
		}, nil, []string{"no usable key"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			home := sshtest.NewHome(t)
			s := sshtest.Start(t, sshtest.Options{Dir: t.TempDir(), UserCA: ca.Signer.PublicKey(),
				Authorized: []cryptossh.PublicKey{good.Signer.PublicKey()}})
			home.Trust(s)
			c.files(home)
			if c.agent != nil {
				t.Setenv("SSH_AUTH_SOCK", sshtest.Agent(t, c.agent...))
			}
			err := reach(t, s, ssh.Options{})
			if c.says == nil {
				require.NoError(t, err)
				return
			}
			refused(t, err, c.says...)
			require.NotContains(t, fault.Explain(err), "secret")
		})
	}
}

func TestAnAgentThatIsGoneIsIgnored(t *testing.T) {
	h, home := sshtest.StartTrusted(t, sshtest.Options{})
	t.Setenv("SSH_AUTH_SOCK", h.Dir+"/nothing")
	require.NoError(t, reach(t, h, ssh.Options{}))
	require.NoError(t, os.Remove(home.Path("id_ed25519")))
	require.NoError(t, os.Remove(home.Path("id_ed25519.pub")))
	refused(t, reach(t, h, ssh.Options{}), "cannot get the keys from the agent")
}

func TestJumpHosts(t *testing.T) {
	type server = sshtest.Server
	for _, c := range []struct {
		name string
		set  func(h *server, home *sshtest.Home, jump *server) string // returns ProxyJump
		says []string                                                 // of the refusal; nil: it is reached
	}{
		{"one jump", func(h *server, home *sshtest.Home, jump *server) string {
			return "ProxyJump " + sshtest.User + "@" + jump.Addr
		}, nil},
		{"the jump host under an alias", func(h *server, home *sshtest.Home, jump *server) string {
			host, port, _ := net.SplitHostPort(jump.Addr)
			return fmt.Sprintf("ProxyJump gate\nHost gate\n  HostName %s\n  Port %s\n  User %s\n", host, port,
				sshtest.User)
		}, nil},
		{"the same host twice", func(h *server, home *sshtest.Home, jump *server) string {
			return "ProxyJump " + sshtest.User + "@" + jump.Addr + "," + sshtest.User + "@" + jump.Addr
		}, nil},
		{"a jump host that does not forward", func(h *server, home *sshtest.Home, jump *server) string {
			return "ProxyJump " + sshtest.User + "@" + h.Addr
		}, []string{"jump host refuses to forward", "AllowTcpForwarding"}},
		{"a jump host that is not known", func(h *server, home *sshtest.Home, jump *server) string {
			home.Write("known_hosts", sshtest.KnownLine(h.Addr, h.HostKeys[0].PublicKey()))
			return "ProxyJump " + sshtest.User + "@" + jump.Addr
		}, []string{"jump host", "not known"}},
		{"a host behind it that is not known", func(h *server, home *sshtest.Home, jump *server) string {
			home.Write("known_hosts", sshtest.KnownLine(jump.Addr, jump.HostKeys[0].PublicKey()))
			return "ProxyJump " + sshtest.User + "@" + jump.Addr
		}, []string{"host key of 127.0.0.1", "not known"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, home := sshtest.StartTrusted(t, sshtest.Options{})
			jump := sshtest.Start(t, sshtest.Options{Dir: t.TempDir(), Forward: true,
				Authorized: []cryptossh.PublicKey{h.Key.Signer.PublicKey()}})
			home.Trust(jump)
			host, port, err := net.SplitHostPort(h.Addr)
			require.NoError(t, err)
			jumps := c.set(h, home, jump)
			home.Write("config", fmt.Sprintf("Host bms2\n  HostName %s\n  Port %s\n  User %s\n  %s\n", host, port,
				sshtest.User, jumps))
			err = connect(t, ssh.Host{Name: "bms2"}, ssh.Options{Timing: hurried})
			if c.says != nil {
				refused(t, err, c.says...)
				return
			}
			require.NoError(t, err)
			require.NotEmpty(t, jump.Users())
			require.Eventually(t, func() bool { return h.Connections()+jump.Connections() == 0 }, time.Minute,
				time.Millisecond, "a connection stays open")
		})
	}
}

func TestASubsystemThatTheServerLacksIsNamed(t *testing.T) {
	s, _ := sshtest.StartTrusted(t, sshtest.Options{})
	host, port, err := net.SplitHostPort(s.Addr)
	require.NoError(t, err)
	conn, err := ssh.Dial(t.Context(), ssh.Host{User: sshtest.User, Name: host, Port: port},
		ssh.Options{Timing: hurried})
	require.NoError(t, err)
	defer conn.Close()
	_, _, err = conn.OpenSubsystem("nothing")
	refused(t, err, "127.0.0.1 accepts the login but has no subsystem nothing", "sshd_config there needs")
}
