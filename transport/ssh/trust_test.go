package ssh_test

import (
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	cryptossh "golang.org/x/crypto/ssh"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/ssh"
)

func sized(s string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(s)))) + s }

func number(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

func section(kind byte, content string) string { return string([]byte{kind}) + sized(content) }

func krl(sections string) string {
	return "SSHKRL\n\x00\x00\x00\x00\x01" + number(0) + number(0) + number(0) + sized("") + sized("\r\n") + sections
}

func TestAHostThatTheConfigurationDistrustsGetsNothing(t *testing.T) {
	host, other, ca := sshtest.NewKey(t, "rsa"), sshtest.NewKey(t, "ed25519"), sshtest.NewKey(t, "ed25519")
	cert := ca.Sign(t, cryptossh.HostCert, host, func(c *cryptossh.Certificate) {
		c.Serial = 109
		c.KeyId = "bms2"
	}, "127.0.0.1")
	wire := func(k *sshtest.Key) string { return string(k.Signer.PublicKey().Marshal()) }
	signedBy := func(authority string, kind byte, content string) string {
		return krl(section(1, sized(authority)+sized("")+section(kind, content)))
	}
	sum1, sum256 := sha1.Sum([]byte(wire(host))), sha256.Sum256([]byte(wire(host)))
	const revoking, isRevoked, isUnusable = "RevokedHostKeys ~/.ssh/revoked", "is revoked", "cannot be read"

	for name, c := range map[string]struct {
		config, revoked string
		hasCertificate  bool
		refusal         string // "": it is reached
	}{
		"a listed key":                {revoking, "# stolen\n" + other.Public() + host.Public(), false, isRevoked},
		"another key":                 {revoking, other.Public(), false, ""},
		"an empty list":               {revoking, "", false, ""},
		"the key of a certificate":    {revoking, host.Public(), true, isRevoked},
		"the authority":               {revoking, ca.Public(), true, isRevoked},
		"a list that is missing":      {"RevokedHostKeys ~/missing", "", false, isUnusable},
		"a list with a damaged line":  {revoking, host.Public()[:40] + "\n" + other.Public(), false, isUnusable},
		"a list for another host":     {"Host bms9\n" + revoking, host.Public(), false, ""},
		"a list that is turned off":   {"RevokedHostKeys none\n" + revoking, host.Public(), false, ""},
		"a key in a KRL":              {revoking, krl(section(2, sized(wire(host)))), false, isRevoked},
		"another key in a KRL":        {revoking, krl(section(2, sized(wire(other)))), true, ""},
		"a SHA-1 in a KRL":            {revoking, krl(section(3, sized(string(sum1[:])))), false, isRevoked},
		"a SHA-256 in a KRL":          {revoking, krl(section(5, sized(string(sum256[:])))), true, isRevoked},
		"a KRL that is cut short":     {revoking, krl(section(2, sized(wire(host)))[:20]), false, isUnusable},
		"an unknown section":          {revoking, krl(section(77, "")), false, isUnusable},
		"a serial":                    {revoking, signedBy(wire(ca), 0x20, number(3)+number(109)), true, isRevoked},
		"a serial of another signer":  {revoking, signedBy(wire(other), 0x20, number(109)), true, ""},
		"a range with the serial":     {revoking, signedBy(wire(ca), 0x21, number(9)+number(109)), true, isRevoked},
		"a range without it":          {revoking, signedBy(wire(ca), 0x21, number(9)+number(108)), true, ""},
		"a bitmap with the serial":    {revoking, signedBy("", 0x22, number(100)+sized("\x02\x01")), true, isRevoked},
		"a bitmap without it":         {revoking, signedBy("", 0x22, number(100)+sized("\x01\x02")), true, ""},
		"the id of a certificate":     {revoking, signedBy("", 0x23, sized("bms2")), true, isRevoked},
		"a key that is too short":     {"RequiredRSASize 3072", "", false, "RequiredRSASize"},
		"a short key in certificate":  {"RequiredRSASize 3072", "", true, "RequiredRSASize"},
		"a key that is long enough":   {"RequiredRSASize 2048", "", false, ""},
		"a signature that is allowed": {"CASignatureAlgorithms rsa-*,ssh-ed25519", "", true, ""},
		"an excluded signature":       {"CASignatureAlgorithms -ssh-ed25519", "", true, "CASignatureAlgorithms"},
		"a refused connection":        {`RefuseConnection "it was sold"`, "", false, "RefuseConnection"},
		"a command that may revoke":   {"KnownHostsCommand /bin/true %H", "", false, "KnownHostsCommand"},
		"no such command":             {"KnownHostsCommand none", "", false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			o := sshtest.Options{HostKeys: []cryptossh.Signer{host.Signer}}
			if c.hasCertificate {
				o.HostCert = cert
			}
			s, home := sshtest.StartTrusted(t, o)
			if c.hasCertificate {
				home.Write("known_hosts", "@cert-authority * "+ca.Public())
			}
			home.Write("config", c.config+"\n")
			home.Write("revoked", c.revoked)

			err := reach(t, s, ssh.Options{})
			if c.refusal == "" {
				require.NoError(t, err)
				return
			}
			refused(t, err, c.refusal)

			if strings.Contains(c.config, "Revoked") && !c.hasCertificate {
				home.Write("known_hosts", "")
				refused(t, reach(t, s, ssh.Options{AcceptNew: true}), c.refusal)
			}
			require.Empty(t, s.Users())
		})
	}
}
