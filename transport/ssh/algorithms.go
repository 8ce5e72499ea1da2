package ssh

import (
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
)

// algorithms are the values of Ciphers, MACs, KexAlgorithms, HostKeyAlgorithms and CASignatureAlgorithms; "" where
// none is set.
type algorithms struct{ ciphers, macs, exchanges, hostKeys, signatures string }

// restrict removes the algorithms from a client's configuration that the settings exclude. It refuses a setting that
// leaves none, for which the library would use its defaults.
func (a algorithms) restrict(c *ssh.ClientConfig) error {
	c.SetDefaults()
	for _, s := range []struct {
		keyword, value string
		offered        *[]string
	}{
		{"Ciphers", a.ciphers, &c.Ciphers}, {"MACs", a.macs, &c.MACs}, {"KexAlgorithms", a.exchanges, &c.KeyExchanges},
		{"HostKeyAlgorithms", a.hostKeys, &c.HostKeyAlgorithms},
	} {
		*s.offered = slices.DeleteFunc(slices.Clone(*s.offered), func(name string) bool {
			return !allows(s.value, name)
		})
		if len(*s.offered) == 0 {
			return unconnected("%s in ssh's configuration allows no algorithm that zodbrepl has", s.keyword).
				Remedy("allow another one for this host at the top of ~/.ssh/config\n" +
					"otherwise connect with --ssh-command ssh")
		}
	}
	return nil
}

// allows reports whether the value of such a setting allows an algorithm.
func allows(value, algorithm string) bool {
	if value == "" || value[0] == '+' || value[0] == '^' { // these only add to the default
		return true
	}
	list, excludes := strings.CutPrefix(value, "-")
	return matches(algorithm, strings.Split(list, ",")) != excludes
}
