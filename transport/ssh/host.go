package ssh

import (
	"fmt"
	"net"
	"strings"
	"unicode"
)

// Host names a host as a URL or ProxyJump does. Name may be an alias of ssh's configuration, which also provides an
// empty User or Port.
type Host struct{ User, Name, Port string }

// String returns [user@]host[:port].
func (h Host) String() string {
	s := h.Name
	if h.Port != "" {
		s = net.JoinHostPort(h.Name, h.Port)
	}
	if h.User != "" {
		s = h.User + "@" + s
	}
	return s
}

// parseHost parses [user@]host[:port], or the same as a URL.
func parseHost(s string) (Host, error) {
	s = strings.TrimSuffix(strings.TrimPrefix(s, "ssh://"), "/")
	var h Host
	if i := strings.LastIndexByte(s, '@'); i >= 0 {
		h.User, s = s[:i], s[i+1:]
	}
	h.Name = s
	if host, port, err := net.SplitHostPort(s); err == nil {
		h.Name, h.Port = host, port
	}
	h.Name = strings.Trim(h.Name, "[]")
	if !ValidName(h.Name) {
		return h, fmt.Errorf("%q is not a valid host", s)
	}
	return h, nil
}

// ValidName reports whether s can be the name of a user or a host. Such a name is passed to Options.Command as a word,
// which must not be an option.
func ValidName(s string) bool {
	odd := func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }
	return s != "" && s[0] != '-' && !strings.ContainsFunc(s, odd)
}
