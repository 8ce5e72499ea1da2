package site

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"
)

// IsAlias reports whether two addresses are one copy, also through a symbolic link. If the disk of a directory does
// not answer in time, that is not known, and it returns an error.
func (a Address) IsAlias(b Address) (bool, error) {
	if a.Is(b) {
		return true, nil
	}
	return comparePaths(a.Dir, b.Dir)
}

// hasAlias reports whether one of some addresses is the same copy as this one. It returns an error if none is known to
// be, and the disk of one has not answered.
func (a Address) hasAlias(among []Address) (has bool, unknown error) {
	if slices.ContainsFunc(among, a.Is) { // no disk is asked
		return true, nil
	}
	for _, b := range among {
		isAlias, err := a.IsAlias(b)
		if isAlias {
			return true, nil
		}
		unknown = cmp.Or(unknown, err)
	}
	return false, unknown
}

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
