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
}

// hostConfig holds the settings for one host.
type hostConfig struct {
	user, name, port string
	keyName          string // its name in known_hosts, host:port
	knownHosts       []string
	hashKnownHosts   bool
	identities       []string // files of private keys
	certificates     []string
	identitiesOnly   bool
	agent            string // the agent's socket; "" for none
	jumps            []Host // to the host, nearest first
}

// systemConfig is the configuration for all users of this host.
const systemConfig = "/etc/ssh/ssh_config"

// loadConfig reads ~/.ssh/config and the system's file. A setting of the user's own file that the library does not
// support is an error: a connection that ignores a setting would be worse. In the system's file, which the user may
// not be able to change, an unsupported Match is skipped; Fedora and RHEL ship one.
func loadConfig(home, system string, log *slog.Logger) (*config, error) {
	c := &config{home: home}
	own := filepath.Join(home, ".ssh", "config")
	for _, name := range []string{own, system} {
		r := configReader{home: home, dir: filepath.Dir(name), system: name == system, log: log}
		f, err := r.read(name, 0)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil && name == own:
			return nil, unconnected("%s cannot be parsed", name).Because(err).
				Remedy("Match supports host and all only: use Host\notherwise connect with --ssh-command ssh")
		case err != nil:
			log.Warn("a file of ssh's configuration is ignored: it cannot be parsed; use --ssh-command ssh",
				"file", name, "err", err)
		default:
			c.files = append(c.files, f)
		}
	}
	return c, nil
}

// get returns the first value of a setting, "" for none.
func (c *config) get(alias, key string) string { return cmp.Or(c.all(alias, key)...) }

func (c *config) all(alias, key string) (values []string) {
	for _, f := range c.files {
		values = append(values, f.values(alias, key)...)
	}
	return values
}

// host returns the settings for h. The user and port of h override those of the files.
func (c *config) host(h Host) (*hostConfig, error) {
	get := func(key string) string { return c.get(h.Name, key) }
	r := &hostConfig{name: h.Name, user: h.User, port: h.Port}
	if v := get("HostName"); v != "" {
		r.name = strings.ReplaceAll(strings.ReplaceAll(v, "%h", h.Name), "%%", "%")
	}
	if r.port == "" {
		r.port = cmp.Or(get("Port"), "22")
	}
	if r.user == "" {
		r.user = cmp.Or(get("User"), userName())
	}
	if r.user == "" {
		return nil, fault.New(fault.Usage, "no user is given for %s, and this process has no user name", h.Name).
			Keeping("no connection was made").Remedy("give the user in the URL: sftp://user@%s/...", h.Name)
	}
	r.name = strings.ToLower(r.name)
	r.keyName = net.JoinHostPort(r.name, r.port)
	if v := get("HostKeyAlias"); v != "" {
		r.keyName = net.JoinHostPort(strings.ToLower(v), "22")
	}
	r.identitiesOnly = strings.EqualFold(get("IdentitiesOnly"), "yes")
	r.hashKnownHosts = strings.EqualFold(get("HashKnownHosts"), "yes")
	if v := get("ProxyCommand"); get("ProxyJump") == "" && v != "" && v != "none" {
		return nil, unconnected("%s is reached by a ProxyCommand, which is not supported", h.Name).
			Remedy("use ProxyJump\notherwise connect with --ssh-command ssh")
	}
	return r, errors.Join(c.paths(h, r), c.jumps(h, r))
}

// paths sets the names of files, after it has expanded ~, environment variables and the % signs in them.
func (c *config) paths(h Host, r *hostConfig) error {
	var errs []error
	expand := func(key string, names []string) (paths []string) {
		for _, n := range names {
			if n == "none" {
				continue
			}
			p, err := c.expand(n, h, r, key != "GlobalKnownHostsFile")
			if err != nil {
				errs = append(errs, unconnected("%s of %s in ssh's configuration", key, h.Name).Because(err).
					Remedy("write the path without variables\notherwise use --ssh-command ssh"))
				continue
			}
			if !slices.Contains(paths, p) {
				paths = append(paths, p)
			}
		}
		return paths
	}
	for _, k := range [][2]string{{"UserKnownHostsFile", "~/.ssh/known_hosts ~/.ssh/known_hosts2"},
		{"GlobalKnownHostsFile", "/etc/ssh/ssh_known_hosts /etc/ssh/ssh_known_hosts2"}} {
		r.knownHosts = append(r.knownHosts, expand(k[0], words(cmp.Or(c.get(h.Name, k[0]), k[1])))...)
	}
	identities := c.all(h.Name, "IdentityFile")
	if len(identities) == 0 {
		for _, n := range []string{"id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"} {
			identities = append(identities, "~/.ssh/"+n)
		}
	}
	r.identities = expand("IdentityFile", identities)
	r.certificates = expand("CertificateFile", c.all(h.Name, "CertificateFile"))
	agent := cmp.Or(c.get(h.Name, "IdentityAgent"), "$SSH_AUTH_SOCK")
	variable, isVariable := strings.CutPrefix(agent, "$")
	switch {
	case agent == "SSH_AUTH_SOCK":
		r.agent = os.Getenv(agent)
	case isVariable && !strings.HasPrefix(variable, "{"):
		r.agent = os.Getenv(variable)
	default:
		r.agent = cmp.Or(expand("IdentityAgent", []string{agent})...)
	}
	return errors.Join(errs...)
}

// jumps sets the jump hosts.
func (c *config) jumps(h Host, r *hostConfig) error {
	v := c.get(h.Name, "ProxyJump")
	if v == "" || strings.EqualFold(v, "none") {
		return nil
	}
	for _, s := range strings.Split(v, ",") {
		j, err := parseHost(strings.TrimSpace(s))
		if err != nil {
			return unconnected("ProxyJump %q of %s in ssh's configuration", v, h.Name).Because(err).
				Remedy("write it as user@host:port, with commas between several hosts")
		}
		r.jumps = append(r.jumps, j)
	}
	return nil
}

// expand replaces ~ and the signs after a %, as ssh_config(5) lists them, and ${VARIABLE} if the setting allows it. An
// unset variable is an error, as for ssh.
func (c *config) expand(s string, h Host, r *hostConfig, variables bool) (string, error) {
	host, _ := os.Hostname()
	short, _, _ := strings.Cut(host, ".")
	signs := map[byte]string{'%': "%", 'd': c.home, 'h': r.name, 'n': h.Name, 'p': r.port, 'r': r.user,
		'u': userName(), 'i': strconv.Itoa(os.Getuid()), 'l': host, 'L': short}
	var b strings.Builder
	if s == "~" || strings.HasPrefix(s, "~/") {
		b.WriteString(c.home)
		s = s[1:]
	}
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

// words splits a line at blanks. A word in quotes may contain blanks.
func words(s string) (out []string) {
	var w strings.Builder
	quoted, any := false, false
	for _, r := range s {
		switch {
		case r == '"':
			quoted, any = !quoted, true
		case !quoted && (r == ' ' || r == '\t'):
			if any {
				out = append(out, w.String())
			}
			w.Reset()
			any = false
		default:
			w.WriteRune(r)
			any = true
		}
	}
	if any {
		out = append(out, w.String())
	}
	return out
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
