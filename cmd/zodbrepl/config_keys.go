package main

import (
	"cmp"
	"path/filepath"
	"regexp"

	"zodbrepl/internal/config"
	"zodbrepl/transport"
	"zodbrepl/transport/encrypted"
)

// examineKeys reads the keys of a database. A problem is a warning: hosts may share the file, but not their keys.
func examineKeys(s config.Storage, warn func(name, format string, args ...any)) {
	read := func(name, path string) {
		if !isKey(path) {
			return
		}
		if _, err := encrypted.ReadKey(path); err != nil {
			warn(name, "%s", err)
		}
	}
	const relative = "is not an absolute path: cron and systemd run in other directories"
	key := first(s, "key")
	if read("key", key); isKey(key) && !filepath.IsAbs(key) {
		warn("key", "%s %s", key, relative)
	}
	if isKey(key) && first(s, "data") != "" && cmp.Or(first(s, "targets"), first(s, "from")) == "" {
		warn("key", "nothing is encrypted: there is no target, and the master's own repository stays plain")
	}
	for _, name := range []string{"repository", "targets", "from"} {
		for _, where := range s.Settings[name].Values {
			if !isEncrypted(where) {
				continue
			}
			if read(name, transport.KeyOf(where)); !regexp.MustCompile(`[?&]key=(/|%2[fF])`).MatchString(where) {
				warn(name, "the key in %s %s", where, relative)
			}
		}
	}
}
