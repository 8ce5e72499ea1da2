package ssh

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/kevinburke/ssh_config"
)

// configFile is a file of ssh's configuration with the files that it includes.
type configFile struct {
	hosts    []*ssh_config.Host
	included map[ssh_config.Node][]*configFile
}

// configReader reads a file and those that it includes. The library's own Include resolves names from the home
// directory of the system's user database, which may differ from $HOME, and fails at every Match that it does not
// support.
type configReader struct {
	home   string
	dir    string // of relative names in Include
	system bool   // a Match that is not supported is skipped
	log    *slog.Logger
}

// maxIncludes is ssh's limit for files that include each other.
const maxIncludes = 16

// The expressions are compiled at their first use: a run without a connection does not need them.
var (
	includeKey = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?mi)^([ \t]*)include([ \t=])`) })
	matchLine  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?mi)^[ \t]*match[ \t=].*$`) })
)

// includedKey stands for Include in the text that the library parses.
const includedKey = "IncludedByZodbrepl"

func (r *configReader) read(name string, depth int) (*configFile, error) {
	if depth > maxIncludes {
		return nil, fmt.Errorf("%s: Include is nested more than %d files deep", name, maxIncludes)
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	b = includeKey().ReplaceAll(b, []byte("${1}"+includedKey+"${2}"))
	if r.system {
		b = matchLine().ReplaceAllFunc(b, func(line []byte) []byte { return r.supported(name, line) })
	}
	parsed, err := ssh_config.DecodeBytes(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	f := &configFile{hosts: parsed.Hosts, included: make(map[ssh_config.Node][]*configFile)}
	for _, h := range f.hosts {
		for _, n := range h.Nodes {
			if kv, ok := n.(*ssh_config.KV); ok && kv.Key == includedKey {
				if f.included[n], err = r.include(kv.Value, depth+1); err != nil {
					return nil, err
				}
			}
		}
	}
	return f, nil
}

// include reads the files that an Include names. A name without a file is no error, as for ssh.
func (r *configReader) include(patterns string, depth int) (files []*configFile, err error) {
	for _, p := range words(patterns) {
		if rest, ok := strings.CutPrefix(p, "~/"); ok && !r.system {
			p = filepath.Join(r.home, rest)
		} else if !filepath.IsAbs(p) {
			p = filepath.Join(r.dir, p)
		}
		names, err := filepath.Glob(p)
		if err != nil {
			return nil, fmt.Errorf("the Include of %s: %w", p, err)
		}
		for _, name := range names {
			f, err := r.read(name, depth)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return nil, err
			}
			files = append(files, f)
		}
	}
	return files, nil
}

// supported returns a Match line unchanged if the library understands it, else a line that matches no host.
func (r *configReader) supported(name string, line []byte) []byte {
	text, _, _ := strings.Cut(string(line), "#")
	criteria := strings.Fields(strings.Replace(strings.ToLower(text), "=", " ", 1))[1:]
	all := slices.Equal(criteria, []string{"all"})
	// The library takes every word after host for a pattern, also the next criterion.
	host := len(criteria) == 2 && criteria[0] == "host" && !strings.Contains(criteria[1], ",")
	if all || host {
		return line
	}
	r.log.Info("a block of ssh's configuration is skipped: its Match is not supported", "file", name,
		"reason", "Match "+strings.Join(criteria, " "))
	return []byte("Host !*")
}

// values returns all values of a setting for a host, the first that ssh would find first.
func (f *configFile) values(alias, key string) (values []string) {
	for _, h := range f.hosts {
		if !matches(h, alias) {
			continue
		}
		for _, n := range h.Nodes {
			if kv, ok := n.(*ssh_config.KV); ok && strings.EqualFold(kv.Key, key) {
				values = append(values, kv.Value)
			}
			for _, included := range f.included[n] {
				values = append(values, included.values(alias, key)...)
			}
		}
	}
	return values
}

// matches reports whether a block is for the host. The library's own Matches takes a ? for no character too, and does
// not separate patterns at tabs.
func matches(h *ssh_config.Host, alias string) bool {
	found := false
	for _, patterns := range h.Patterns {
		for _, p := range words(patterns.String()) {
			p, excluded := strings.CutPrefix(p, "!")
			if !like(alias, p) {
				continue
			}
			if excluded {
				return false
			}
			found = true
		}
	}
	return found
}

// like reports whether s has the pattern, in which * stands for any characters and ? for one. Case matters, as it does
// for ssh.
func like(s, pattern string) bool {
	switch {
	case pattern == "":
		return s == ""
	case pattern[0] == '*':
		return like(s, pattern[1:]) || s != "" && like(s[1:], pattern)
	}
	return s != "" && (pattern[0] == '?' || pattern[0] == s[0]) && like(s[1:], pattern[1:])
}
