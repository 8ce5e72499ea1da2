package ssh_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/sshtest"
	"zodbrepl/transport/ssh"
)

func TestTheConfigurationRestrictsAlgorithmsAndAddresses(t *testing.T) {
	s, home := sshtest.StartTrusted(t, sshtest.Options{}) // its host key is ed25519
	for _, c := range []struct{ config, refusal string }{
		{"Ciphers aes256-ctr\nMACs -*-etm*\nKexAlgorithms curve25519-sha256@libssh.org", ""},
		{"HostKeyAlgorithms +ssh-rsa\nAddressFamily inet", ""},
		{"HostKeyAlgorithms -ssh-ed25519*", "no SSH algorithm in common"},
		{"HostKeyAlgorithms rsa-sha2-512", "no SSH algorithm in common"},
		{"Ciphers unheard-of", "Ciphers"},
		{"AddressFamily inet6", "no suitable address"},
	} {
		home.Write("config", c.config+"\n")
		err := reach(t, s, ssh.Options{})
		if c.refusal == "" {
			require.NoError(t, err, c.config)
		} else {
			require.ErrorContains(t, err, c.refusal, c.config)
		}
	}
}
