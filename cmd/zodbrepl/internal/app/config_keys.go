package app

import (
	"path/filepath"
	"regexp"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/transport/encrypted"
)

// examineKeys reads the keys of a database. A problem is a warning: hosts may share the file, but not their keys.
func examineKeys(s site.Settings, warn func(name, format string, args ...any)) {
	read := func(name, path string) {
		if !site.IsKey(path) {
			return
		}
		if _, err := encrypted.ReadKey(path); err != nil {
			warn(name, "%s", err)
		}
	}
	const relative = "is not an absolute path: cron and systemd run in other directories"
	key := s.Key
	if read("key", key); site.IsKey(key) && !filepath.IsAbs(key) {
		warn("key", "%s %s", key, relative)
	}
	if site.IsKey(key) && s.Data != "" && len(s.Targets) == 0 && s.From.Name == "" {
		warn("key", "nothing is encrypted: there is no target, and the master's own repository stays plain")
	}
	for _, name := range []string{"repository", "targets", "from"} {
		for _, where := range s.Values(name) {
			key := where.Key
			if read(name, key); key != "" && !regexp.MustCompile(`[?&]key=(/|%2[fF])`).MatchString(where.String()) {
				warn(name, "the key in %s %s", where, relative)
			}
		}
	}
}
