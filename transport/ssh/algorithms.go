package ssh

import (
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
)

// algorithms are the values of Ciphers, MACs, KexAlgorithms and HostKeyAlgorithms; "" where none is set.
type algorithms struct{ ciphers, macs, exchanges, hostKeys string }

// restrict removes the algorithms from a client's configuration that the settings exclude. It returns the keywords
// that would leave none, and which it has not applied.
func (a algorithms) restrict(c *ssh.ClientConfig) (unapplied []string) {
	c.SetDefaults()
	for _, s := range []struct {
		keyword, value string
		offered        *[]string
	}{
		{"Ciphers", a.ciphers, &c.Ciphers}, {"MACs", a.macs, &c.MACs}, {"KexAlgorithms", a.exchanges, &c.KeyExchanges},
		{"HostKeyAlgorithms", a.hostKeys, &c.HostKeyAlgorithms},
	} {
		if s.value == "" || s.value[0] == '+' || s.value[0] == '^' { // these only add to the default
			continue
		}
		list, excludes := strings.CutPrefix(s.value, "-")
		left := slices.DeleteFunc(slices.Clone(*s.offered), func(name string) bool {
			return matches(name, strings.Split(list, ",")) == excludes
		})
		if len(left) == 0 {
			unapplied = append(unapplied, s.keyword)
			continue
		}
		*s.offered = left
	}
	return unapplied
}
