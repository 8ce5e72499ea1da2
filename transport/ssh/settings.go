package ssh

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// usage is what the package does with a keyword of ssh's configuration.
type usage int

const (
	unrelated  usage = iota // it concerns terminals, forwarding, passwords or timeouts, which the package does not use
	noted                   // it restricts or adds ways to log in, and is not applied; the verbose log says so
	warned                  // it changes the route to a host, and is not applied
	forbidding              // it may deny the trust in a host, so no connection is made
	single                  // it has one word, and the first line counts
	several                 // it has several words, and the first line counts
	collected               // it has one word, and every line counts
)

func usageOf(key string) usage {
	switch key {
	case "hostname", "user", "port", "addressfamily", "hostkeyalias", "hashknownhosts", "identitiesonly",
		"identityagent", "canonicalizehostname", "ciphers", "macs", "kexalgorithms", "hostkeyalgorithms",
		"casignaturealgorithms", "requiredrsasize":
		return single
	case "userknownhostsfile", "globalknownhostsfile", "proxyjump", "proxycommand", "canonicaldomains",
		"canonicalizepermittedcnames", "revokedhostkeys":
		return several
	case "identityfile", "certificatefile":
		return collected
	case "bindaddress", "bindinterface":
		return warned
	case "knownhostscommand", "refuseconnection": // the command may print @revoked
		return forbidding
	case "pubkeyacceptedalgorithms", "pubkeyacceptedkeytypes", "pubkeyauthentication", "preferredauthentications",
		"pkcs11provider", "securitykeyprovider", "verifyhostkeydns":
		return noted
	}
	return unrelated
}

// decidesTrust reports whether an applied keyword determines which host keys are accepted.
func decidesTrust(key string) bool {
	return slices.Contains([]string{"revokedhostkeys", "userknownhostsfile", "globalknownhostsfile", "hostkeyalias",
		"hostkeyalgorithms", "casignaturealgorithms", "requiredrsasize"}, key)
}

// evaluation finds the settings for one host, as ssh does: it goes through the lines in their order, and a Match sees
// the settings of the lines before it.
type evaluation struct {
	*config
	asked Host
	found map[string][]line // by key; ProxyCommand and ProxyJump exclude each other, and share the key "proxy"

	wantsFinal bool            // a line asks for a second pass
	final      bool            // this is the second pass, in which the host has the name of HostName
	told       map[string]bool // the lines about which the log has a message
}

// evaluate returns the settings for a host. The user and port of h override those of the files.
func (c *config) evaluate(h Host) (*evaluation, error) {
	e := &evaluation{config: c, asked: h, found: make(map[string][]line), told: make(map[string]bool)}
	for key, value := range map[string]string{"user": h.User, "port": h.Port} {
		if value != "" {
			e.found[key] = []line{{words: []string{value}}}
		}
	}
	if err := e.pass(); err != nil {
		return nil, err
	}
	canonical := !isOff(e.get("canonicalizehostname"))
	if e.wantsFinal || canonical {
		if e.found["hostname"] == nil { // the second pass cannot change the name
			e.found["hostname"] = []line{{words: []string{"%h"}}}
		}
		e.final = true
		if err := e.pass(); err != nil {
			return nil, err
		}
	}
	for _, key := range []string{"canonicaldomains", "canonicalizepermittedcnames"} {
		if canonical && !isOff(e.get(key)) {
			e.warn(e.found[key][0], "it is not supported")
		}
	}
	return e, nil
}

// pass goes through all files once.
func (e *evaluation) pass() error {
	for _, f := range e.files {
		if err := e.apply(f, f.lines, block{applies: yes}, 0); err != nil {
			return f.unusable(err)
		}
	}
	return nil
}

// block is a Host or Match line and what it means for the host.
type block struct {
	applies truth
	doubt   line // the Match that makes it maybe
}

// within returns the block of a line in a file that b includes.
func (b block) within(l line, applies truth) block {
	if applies == maybe {
		b.doubt = l
	}
	return block{min(b.applies, applies), b.doubt}
}

// apply goes through the lines of a file, which is f or is included by it in the block outer.
func (e *evaluation) apply(f *configFile, lines []line, outer block, depth int) error {
	current := outer
	for _, l := range lines {
		var err error
		switch l.key {
		case "host":
			name := e.asked.Name
			if e.final {
				name, err = e.hostName()
			}
			current = outer.within(l, truthOf(matches(name, l.words)))
		case "match":
			var applies truth
			applies, err = e.match(l.words)
			current = outer.within(l, applies)
		case "include": // also of another host's block: a Match in it may ask for the second pass
			if err := e.include(f, l, current, depth+1); err != nil {
				return err
			}
		default:
			err = e.set(f, l, current)
		}
		if err != nil {
			return l.wrong(err)
		}
	}
	return nil
}

// maxIncludes is ssh's limit for files that include each other.
const maxIncludes = 16

// include goes through the files that a line names. A name without a file is no error, as for ssh.
func (e *evaluation) include(f *configFile, l line, b block, depth int) error {
	if depth > maxIncludes {
		return l.wrong(fmt.Errorf("it is nested more than %d files deep", maxIncludes))
	}
	for _, pattern := range l.words {
		pattern, err := e.expand(pattern, true)
		if err != nil && b.applies == no {
			continue
		}
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(f.name), pattern)
		}
		names, globErr := glob(pattern)
		if err := cmp.Or(err, globErr); err != nil {
			return l.wrong(err)
		}
		for _, name := range names {
			lines, err := readLines(name)
			if err == nil {
				err = e.apply(f, lines, b, depth)
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// set records a setting, unless it is for another host or an earlier line has decided it.
func (e *evaluation) set(f *configFile, l line, b block) error {
	use, key := usageOf(l.key), l.key
	if strings.HasPrefix(key, "proxy") {
		key = "proxy"
	}
	same := func(other line) bool { return slices.Equal(other.words, l.words) }
	decided := e.found[key] != nil && use != collected || slices.ContainsFunc(e.found[key], same)
	if b.applies == no || decided {
		return nil
	}
	if err := check(l, use); err != nil {
		return err
	}
	switch {
	case use == noted:
		if !e.told[l.where] {
			e.log.Info("a setting of ssh's configuration is not applied", "file", l.where, "reason", l.keyword)
		}
		e.told[l.where] = true
	case use == warned && !isOff(l.words[0]):
		e.warn(l, "it is not supported")
	case use == forbidding && !isOff(l.words[0]):
		return errors.New("it may forbid this connection, and only ssh itself can apply it")
	case b.applies == maybe && use != warned && use != forbidding:
		why := fmt.Sprintf("it depends on Match %s (%s), which cannot be evaluated", strings.Join(b.doubt.words, " "),
			b.doubt.where)
		if !f.system || decidesTrust(key) {
			return errors.New(why)
		}
		e.warn(l, why)
	}
	if b.applies == yes {
		e.found[key] = append(e.found[key], l)
	}
	return nil
}

// check returns an error for a value that ssh refuses too. Unlike ssh, set checks only the lines that count.
func check(l line, use usage) error {
	value := strings.ToLower(l.words[0])
	valid := value != ""
	switch l.key {
	case "port":
		n, err := net.LookupPort("tcp", value)
		valid = err == nil && n > 0
	case "requiredrsasize":
		_, err := strconv.ParseUint(value, 10, 31)
		valid = err == nil
	case "identitiesonly", "hashknownhosts":
		valid = isOn(value) || value == "no" || value == "false"
	case "addressfamily":
		valid = value == "any" || value == "inet" || value == "inet6"
	}
	if !valid || len(l.words) > 1 && (use == single || use == collected) {
		return fmt.Errorf("%q is not a valid value", strings.Join(l.words, " "))
	}
	return nil
}

func isOn(value string) bool {
	return strings.EqualFold(value, "yes") || strings.EqualFold(value, "true")
}

func isOff(value string) bool {
	return slices.Contains([]string{"", "no", "false", "none"}, strings.ToLower(value))
}

// warn reports, once, a line that may change the connection and is not applied.
func (e *evaluation) warn(l line, why string) {
	if !e.told[l.where] {
		e.log.Warn("a setting of ssh's configuration is not applied", "host", e.asked.Name, "file", l.where,
			"reason", l.keyword+": "+why,
			"next", "override it for this host at the top of ~/.ssh/config, or connect with --ssh-command ssh")
	}
	e.told[l.where] = true
}

// all returns the words of a setting.
func (e *evaluation) all(key string) (words []string) {
	for _, l := range e.found[key] {
		words = append(words, l.words...)
	}
	return words
}

// get returns the value of a setting, "" for none.
func (e *evaluation) get(key string) string { return cmp.Or(e.all(key)...) }
