package ssh

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"zodbrepl/internal/fault"
)

// config holds ~/.ssh/config and /etc/ssh/ssh_config.
type config struct {
	home  string
	files []*configFile // the user's first: the first value of a setting is used
	log   *slog.Logger
}

// configFile is one of the two, without the files that it includes.
type configFile struct {
	name   string
	system bool
	lines  []line
}

// hostConfig holds the settings for one host.
type hostConfig struct {
	user, name, port string
	keyName          string // its name in known_hosts, host:port
	knownHosts       []string
	hashKnownHosts   bool
	revoked          []string // the files of RevokedHostKeys
	leastRSABits     int      // of a host key
	identities       []string // files of private keys
	certificates     []string
	identitiesOnly   bool
	agent            string // the agent's socket; "" for none
	jumps            []Host // to the host, nearest first
	family           string // "4" or "6"; "" for both
	algorithms       algorithms
}

// systemConfig is the configuration for all users of this host.
const systemConfig = "/etc/ssh/ssh_config"

// loadConfig reads ~/.ssh/config and the system's file.
func loadConfig(home, system string, log *slog.Logger) (*config, error) {
	c := &config{home: home, log: log}
	for _, f := range []*configFile{{name: filepath.Join(home, ".ssh", "config")}, {name: system, system: true}} {
		var err error
		f.lines, err = readLines(f.name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case errors.Is(err, fs.ErrPermission) && f.system: // ssh skips it too
			log.Warn("a file of ssh's configuration is not applied", "file", f.name, "err", err)
		case err != nil:
			return nil, f.unusable(err)
		default:
			c.files = append(c.files, f)
		}
	}
	return c, nil
}

// unusable returns the refusal for an error in a file. The lines that would be skipped may revoke a host key.
func (f *configFile) unusable(err error) error {
	return unconnected("%s cannot be used", f.name).Because(err).
		Remedy("correct that line, or override it for this host at the top of ~/.ssh/config\n" +
			"otherwise connect with --ssh-command ssh")
}

// host returns the settings for h. The user and port of h override those of the files.
func (c *config) host(h Host) (*hostConfig, error) {
	e, err := c.evaluate(h)
	if err != nil {
		return nil, err
	}
	r := &hostConfig{user: e.user(), port: e.port(),
		identitiesOnly: isOn(e.get("identitiesonly")), hashKnownHosts: isOn(e.get("hashknownhosts")),
		family: map[string]string{"inet": "4", "inet6": "6"}[strings.ToLower(e.get("addressfamily"))],
		algorithms: algorithms{e.get("ciphers"), e.get("macs"), e.get("kexalgorithms"), e.get("hostkeyalgorithms"),
			e.get("casignaturealgorithms")}}
	r.leastRSABits, _ = strconv.Atoi(e.get("requiredrsasize")) // 0 if it is not set
	if r.user == "" {
		return nil, fault.New(fault.Usage, "no user is given for %s, and this process has no user name", h.Name).
			Keeping("no connection was made").Remedy("give the user in the URL: sftp://user@%s/...", h.Name)
	}
	if r.name, err = e.hostName(); err != nil {
		return nil, unconnected("HostName of %s in ssh's configuration", h.Name).Because(err).
			Remedy("write the name with no token other than %%h")
	}
	r.keyName = net.JoinHostPort(r.name, r.port)
	if v := e.get("hostkeyalias"); v != "" {
		r.keyName = net.JoinHostPort(strings.ToLower(v), "22")
	}
	return r, errors.Join(e.paths(r), e.jumps(r))
}

func (e *evaluation) user() string { return cmp.Or(e.get("user"), userName()) }

func (e *evaluation) port() string {
	port := cmp.Or(e.get("port"), "22")
	if n, err := net.LookupPort("tcp", port); err == nil { // it may be the name of a service
		return strconv.Itoa(n)
	}
	return port
}

// hostName returns the name to connect to, in lower case.
func (e *evaluation) hostName() (string, error) {
	name, err := substitute(cmp.Or(e.get("hostname"), "%h"), map[byte]string{'h': e.asked.Name}, false)
	return strings.ToLower(name), err
}

// paths sets the names of files, after it has expanded ~, environment variables and the % signs in them.
func (e *evaluation) paths(r *hostConfig) error {
	var errs []error
	expand := func(key string, defaults ...string) (paths []string) {
		names := e.all(strings.ToLower(key))
		if names == nil {
			names = defaults
		}
		for _, n := range names {
			if n == "none" {
				continue
			}
			p, err := e.expand(n, key != "GlobalKnownHostsFile")
			if err != nil {
				errs = append(errs, unconnected("%s of %s in ssh's configuration", key, e.asked.Name).Because(err).
					Remedy("write the path without variables\notherwise use --ssh-command ssh"))
				continue
			}
			if !slices.Contains(paths, p) {
				paths = append(paths, p)
			}
		}
		return paths
	}
	r.knownHosts = append(expand("UserKnownHostsFile", "~/.ssh/known_hosts", "~/.ssh/known_hosts2"),
		expand("GlobalKnownHostsFile", "/etc/ssh/ssh_known_hosts", "/etc/ssh/ssh_known_hosts2")...)
	r.revoked = expand("RevokedHostKeys")
	r.identities = expand("IdentityFile", "~/.ssh/id_rsa", "~/.ssh/id_ecdsa", "~/.ssh/id_ecdsa_sk",
		"~/.ssh/id_ed25519", "~/.ssh/id_ed25519_sk")
	r.certificates = expand("CertificateFile")
	agent := cmp.Or(e.get("identityagent"), "$SSH_AUTH_SOCK")
	variable, isVariable := strings.CutPrefix(agent, "$")
	switch {
	case agent == "SSH_AUTH_SOCK":
		r.agent = os.Getenv(agent)
	case isVariable && !strings.HasPrefix(variable, "{"):
		r.agent = os.Getenv(variable)
	default:
		r.agent = cmp.Or(expand("IdentityAgent")...)
	}
	return errors.Join(errs...)
}

// jumps sets the jump hosts.
func (e *evaluation) jumps(r *hostConfig) error {
	v := strings.Join(e.all("proxy"), " ")
	if v == "" || strings.EqualFold(v, "none") {
		return nil
	}
	if e.found["proxy"][0].key == "proxycommand" {
		return unconnected("%s is reached by a ProxyCommand, which is not supported", e.asked.Name).
			Remedy("use ProxyJump\notherwise connect with --ssh-command ssh")
	}
	for s := range strings.SplitSeq(v, ",") {
		s, err := e.expand(strings.TrimSpace(s), false)
		j, invalid := parseHost(s)
		if err := cmp.Or(err, invalid); err != nil {
			return unconnected("ProxyJump %q of %s in ssh's configuration", v, e.asked.Name).Because(err).
				Remedy("write it as user@host:port, with commas between several hosts")
		}
		r.jumps = append(r.jumps, j)
	}
	return nil
}

// expand replaces ~ and the signs after a %, as ssh_config(5) lists them, and ${VARIABLE} if the setting allows it.
func (e *evaluation) expand(s string, variables bool) (string, error) {
	home := ""
	if first, _, _ := strings.Cut(s, "/"); first == "~" {
		home, s = e.home, s[1:]
	} else if strings.HasPrefix(first, "~") {
		u, err := user.Lookup(first[1:])
		if err != nil {
			return "", err
		}
		home, s = u.HomeDir, s[len(first):]
	}
	name, _ := e.hostName() // host reports its error
	local, _ := os.Hostname()
	short, _, _ := strings.Cut(local, ".")
	s, err := substitute(s, map[byte]string{'d': e.home, 'h': name, 'n': e.asked.Name, 'p': e.port(), 'r': e.user(),
		'k': cmp.Or(strings.ToLower(e.get("hostkeyalias")), e.asked.Name), 'u': userName(),
		'i': strconv.Itoa(os.Getuid()), 'l': local, 'L': short}, variables)
	return home + s, err
}

// substitute replaces the signs after a %, and on request ${VARIABLE}. An unset variable is an error, as for ssh.
func substitute(s string, signs map[byte]string, variables bool) (string, error) {
	signs['%'] = "%"
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if variables && strings.HasPrefix(s[i:], "${") {
			name, _, closed := strings.Cut(s[i+2:], "}")
			value, set := os.LookupEnv(name)
			if !closed || !set {
				return "", fmt.Errorf("%q refers to an environment variable that is not set", s)
			}
			b.WriteString(value)
			i += len("${}") + len(name) - 1
			continue
		}
		if s[i] != '%' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		value, ok := signs[s[i]]
		if !ok {
			return "", fmt.Errorf("%%%c in %q is not supported", s[i], s)
		}
		b.WriteString(value)
	}
	return b.String(), nil
}

func userName() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return os.Getenv("USER")
}

// homeDir returns the directory that contains .ssh: $HOME, as a service manager or cron sets it, else the home
// directory in the system's user database.
func homeDir() string {
	if home, err := os.UserHomeDir(); err == nil {
		return home
	}
	if u, err := user.Current(); err == nil {
		return u.HomeDir
	}
	return "/"
}
