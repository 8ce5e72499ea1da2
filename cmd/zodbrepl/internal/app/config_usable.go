package app

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/codec"
	"zodbrepl/internal/text/units"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
	"zodbrepl/transport/live"
)

// The values that an option parses, and a command then refuses. They are errors of config check, but not of reading
// the file: a wrong setting of watch must not stop the backups.

// Usable returns an error if a command would refuse the values, which are valid for the option.
func (s Setting) Usable(values []string) (err error) {
	if len(values) == 0 {
		return nil
	}
	value := values[0]
	switch s.Name {
	case "targets":
		return CheckTargets(site.ParseAll(values))
	case "master-address":
		return node.CheckAddresses("require-address", values)
	case "repository":
		if strings.Contains(value, "://") {
			return transport.CheckTarget(value)
		}
	case "data", "http-users", "tls-cert", "tls-key", "zeo-cert", "zeo-key", "key":
		if strings.HasSuffix(value, "/") {
			_, err = CleanFile(value)
		}
	case "http", "serve-http", "zeo":
		if s.Name != "zeo" || !strings.Contains(value, "/") {
			c, option := s.firstCommand()
			_, err = TCPAddress(c.Name, option, value)
		}
	case "jobs", "parallel", "level", "full-above":
		least := map[string]int{"jobs": 1, "parallel": 1}[s.Name]
		if n, _ := units.ParsePercent(value); n < least {
			return fmt.Errorf("%q is not valid: give %d or more", value, least)
		}
	case "invalidation-queue-size":
		n, _ := strconv.Atoi(value)
		return checkQueueSize(n)
	case "interval", "refresh", "max-lag", "increment-every":
		if d, _ := units.ParseDuration(value); d <= 0 {
			return fmt.Errorf("%q is not valid: give a time greater than 0", value)
		}
	case "increment-size":
		if n, _ := units.ParseBytes(value); n > live.MaxSize {
			return fmt.Errorf("%q is not valid: give at most %s", value, units.Bytes(live.MaxSize))
		}
	case "ssh-command":
		if strings.TrimSpace(value) == "" {
			return errors.New("the command is empty")
		}
	}
	return err
}

// Conflict returns a setting that a command would refuse because of the others of its database, and the reason.
func Conflict(s config.Storage) (name string, err error) {
	for _, group := range [][]string{{"tls-cert", "tls-key"}, {"zeo-cert", "zeo-key", "zeo-clients"}} {
		for i, name := range group {
			if other := group[(i+1)%len(group)]; First(s, name) != "" && First(s, other) == "" {
				return name, fmt.Errorf("it needs %s", other)
			}
		}
	}
	if IsOn(s, "blob-link") && First(s, "blobs") == "" && !IsOn(s, "no-blobs") && First(s, "repository") != "" {
		return "blob-link", errors.New("it needs blobs")
	}
	// Without a codec, the repository determines it. The default has the most levels.
	level, _ := strconv.ParseInt(First(s, "level"), 0, 0)
	if c, err := codec.ByName(strings.ToLower(First(s, "codec"))); err == nil {
		if err := codec.CheckLevel(c, int(level)); err != nil {
			return "level", err
		}
	}
	http, err := TCPAddress("watch", "http", First(s, "http"))
	if err != nil || First(s, "from") == "" { // the rest is about the HTTP server of watch
		return "", nil
	}
	if zeo, err := TCPAddress("watch", "zeo", First(s, "zeo")); err == nil && AddressesOverlap(http, zeo) {
		return "zeo", errors.New("http has the same port")
	}
	duration := func(name string, usual time.Duration) time.Duration {
		d, _ := units.ParseDuration(First(s, name))
		return cmp.Or(d, usual)
	}
	if duration("max-lag", monitor.DefaultMaxLag) <= duration("interval", standby.DefaultInterval) {
		return "http", errors.New("max-lag must be longer than interval, or the standby would report unhealthy")
	}
	return "", nil
}

// IsOn reports whether a setting that is a switch is turned on.
func IsOn(s config.Storage, name string) bool {
	on, _ := units.ParseSwitch(First(s, name))
	return on
}

// AddressesOverlap reports whether only one server can listen at both addresses.
func AddressesOverlap(a, b string) bool {
	hostA, portA, _ := net.SplitHostPort(a)
	hostB, portB, _ := net.SplitHostPort(b)
	all := net.ParseIP(hostA).IsUnspecified() || net.ParseIP(hostB).IsUnspecified()
	return portA == portB && portA != "0" && (hostA == hostB || all)
}
