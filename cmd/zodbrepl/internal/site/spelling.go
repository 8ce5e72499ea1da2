package site

import (
	"net/url"
	"path"
	"strings"
)

// IsAlias is LeadsTo for directories on mounts that may hang.
func (a Address) IsAlias(b Address) bool { return a.Is(b) || isSamePathSoon(a.Dir, b.Dir) }

// Below returns the address of a subdirectory, as init makes one for each of several databases.
func (a Address) Below(name string) Address {
	base, options, hasOptions := strings.Cut(a.text, "?")
	if !a.IsURL || !hasOptions {
		return Parse(strings.TrimSuffix(a.text, "/") + "/" + name)
	}
	return Parse(strings.TrimSuffix(base, "/") + "/" + name + "?" + options)
}

// Abbreviates reports whether a is the URL of a remote copy without its user, port or options, or its HOST:PATH.
func (a Address) Abbreviates(full Address) bool {
	text := a.text
	if host, dir, ok := strings.Cut(text, ":/"); ok && !a.IsURL {
		text = "sftp://" + host + "/" + dir
	}
	short, errShort := url.Parse(text)
	long, errLong := url.Parse(full.Name)
	if errShort != nil || errLong != nil || short.Host == "" {
		return false
	}

	agree := func(given, known string) bool { return given == "" || given == known }
	return short.Scheme == long.Scheme && strings.EqualFold(short.Hostname(), long.Hostname()) &&
		path.Clean("/"+short.Path) == path.Clean("/"+long.Path) &&
		agree(short.Port(), long.Port()) && agree(short.User.Username(), long.User.Username()) &&
		agree(short.Query().Get("endpoint"), long.Query().Get("endpoint"))
}
