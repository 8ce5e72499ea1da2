package ssh

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/textfile"
)

// identity provides the keys of the agent and of files for one host.
type identity struct {
	host  *hostConfig
	conn  net.Conn // to the agent; nil for none
	notes []string // why keys could not be used; reported when the host accepts none
	tried []string // fingerprints
}

func (id *identity) note(format string, args ...any) {
	id.notes = append(id.notes, fmt.Sprintf(format, args...))
}

func (id *identity) close() {
	if id.conn != nil {
		id.conn.Close()
	}
}

// signers returns all keys in the order in which they are offered: those of the configured files, each after its
// certificate, then the other keys of the agent. A key that is in a file and in the agent is used through the agent.
// All are in one list because the library asks only the first method of a kind. The order matters: a server counts
// every key that is offered, and often refuses after six.
func (id *identity) signers() ([]ssh.Signer, error) {
	inAgent := id.fromAgent()
	certs := id.certificates(id.host.certificates)
	var out []ssh.Signer
	add := func(s ssh.Signer) {
		if !slices.ContainsFunc(out, func(o ssh.Signer) bool { return sameKey(o.PublicKey(), s.PublicKey()) }) {
			out = append(out, s)
			id.tried = append(id.tried, fingerprint(s.PublicKey()))
		}
	}
	for _, file := range id.host.identities {
		s := id.fromFile(file, inAgent)
		if s == nil {
			continue
		}
		for _, cert := range append(id.certificates([]string{file + "-cert.pub"}), certs...) {
			if cs, err := ssh.NewCertSigner(cert, s); err == nil { // else the certificate is for another key
				add(cs)
			}
		}
		add(s)
	}
	for _, s := range inAgent {
		cert, ok := s.PublicKey().(*ssh.Certificate)
		ofOurs := ok && slices.ContainsFunc(out, func(o ssh.Signer) bool { return sameKey(o.PublicKey(), cert.Key) })
		if !id.host.identitiesOnly || ofOurs {
			add(s)
		}
	}
	return out, nil
}

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }

// agentTimeout is generous: the agent may ask a person.
const agentTimeout = 15 * time.Second

func (id *identity) fromAgent() []ssh.Signer {
	if id.host.agent == "" {
		id.note("there is no agent (SSH_AUTH_SOCK is not set)")
		return nil
	}
	conn, err := net.DialTimeout("unix", id.host.agent, agentTimeout)
	if err == nil {
		id.conn = conn
		_ = conn.SetDeadline(time.Now().Add(agentTimeout))
		var signers []ssh.Signer
		if signers, err = agent.NewClient(conn).Signers(); err == nil {
			if len(signers) == 0 {
				id.note("the agent has no key")
			}
			return signers
		}
	}
	id.note("cannot get the keys from the agent (%v)", err)
	return nil
}

// fromFile returns the key in a file, through the agent if the key is encrypted or the file has only the public half.
// It returns nil, and makes a note, when the key cannot be used.
func (id *identity) fromFile(file string, inAgent []ssh.Signer) ssh.Signer {
	b, err := textfile.Read(file)
	if err != nil {
		b, err2 := textfile.Read(file + ".pub") // only the agent may have the private half
		if s := find(inAgent, b); err2 == nil && s != nil {
			return s
		}
		if !errors.Is(err, fs.ErrNotExist) {
			id.note("%v", err)
		}
		return nil
	}
	if s := find(inAgent, b); s != nil {
		return s
	}
	s, err := ssh.ParsePrivateKey(b)
	var locked *ssh.PassphraseMissingError
	switch {
	case err == nil:
		return s
	case errors.As(err, &locked):
		var public []byte
		if locked.PublicKey != nil {
			public = ssh.MarshalAuthorizedKey(locked.PublicKey)
		} else if public, err = textfile.Read(file + ".pub"); err != nil {
			public = nil
		}
		if s := find(inAgent, public); s != nil {
			return s
		}
		id.note("%s is encrypted and not in the agent: ssh-add %s", file, file)
	case strings.HasSuffix(file, ".pub"):
		id.note("the agent does not have the key of %s", file)
	default:
		id.note("%s contains no usable key (%v)", file, err)
	}
	return nil
}

// find returns the signer whose public key is the line of a .pub file, nil when there is none.
func find(signers []ssh.Signer, public []byte) ssh.Signer {
	key, _, _, _, err := ssh.ParseAuthorizedKey(public)
	if err != nil {
		return nil
	}
	for _, s := range signers {
		if sameKey(s.PublicKey(), key) {
			return s
		}
	}
	return nil
}

func (id *identity) certificates(files []string) (certs []*ssh.Certificate) {
	for _, file := range files {
		b, err := textfile.Read(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var key ssh.PublicKey
		if err == nil {
			key, _, _, _, err = ssh.ParseAuthorizedKey(b)
		}
		cert, ok := key.(*ssh.Certificate)
		if err != nil || !ok {
			id.note("%s contains no certificate", file)
			continue
		}
		if end := cert.ValidBefore; end != ssh.CertTimeInfinity && time.Now().Unix() >= int64(end) {
			id.note("the certificate %s expired at %s", file,
				fault.Time(time.Unix(int64(end), 0)))
		}
		certs = append(certs, cert)
	}
	return certs
}

// report lists the keys that were offered, and why others could not be, for a host that accepted none.
func (id *identity) report() error {
	s := "no key was found"
	if len(id.tried) > 0 {
		s = "not accepted: " + strings.Join(id.tried, ", ")
	}
	if len(id.notes) > 0 {
		s += "; " + strings.Join(id.notes, "; ")
	}
	return errors.New(s)
}
