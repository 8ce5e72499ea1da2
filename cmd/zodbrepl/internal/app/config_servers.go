package app

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/web"
)

// examineServerFiles loads the users and the certificates as the servers do. It passes over a file that this account
// may not read: the server may run as another.
func examineServerFiles(s config.Storage, warn func(name, format string, args ...any)) {
	examine := func(load func(paths []string) error, names ...string) {
		var paths []string
		for _, name := range names {
			path := First(s, name)
			if _, values := (Setting{Name: name}).InEnvironment(); values != nil {
				path = values[0]
			}
			if fi, err := os.Stat(path); err != nil || fi.Mode()&fs.ModeNamedPipe != 0 { // a pipe is read only once
				return
			}
			paths = append(paths, path)
		}
		if err := load(paths); err != nil && !errors.Is(err, fs.ErrPermission) {
			warn(names[0], "%s", err)
		}
	}
	log := slog.New(slog.DiscardHandler)
	pair := func(paths []string) error {
		_, err := web.TLS(paths[0], paths[1], log)
		return err
	}
	examine(func(paths []string) error { return web.CheckUsers(paths[0]) }, "http-users")
	examine(pair, "tls-cert", "tls-key")
	examine(pair, "zeo-cert", "zeo-key")
	examine(func(paths []string) error { return admitClients(new(tls.Config), paths[0], log) }, "zeo-clients")
}
