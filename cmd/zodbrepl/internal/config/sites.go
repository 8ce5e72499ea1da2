package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"zodbrepl/internal/fault"
)

// A host has the site of its configuration, and may have named sites. Each of those has a directory that only root and
// the site's user may enter, so that everything which is stored beside a configuration is private too:
//
//	/etc/zodbrepl/zodbrepl.yaml               the default site
//	/etc/zodbrepl/sites/shop/zodbrepl.yaml    the site shop, with the database shop
//	/etc/zodbrepl/sites/club/zodbrepl.yaml    the site club, with the databases club.main and club.catalog

// DefaultSite is the name of the site in the host's configuration itself.
const DefaultSite = "default"

// maxSiteName leaves space for the name of a database after that of its site.
const maxSiteName = 32

// SitesDir returns the directory of the named sites, given the path of the host's configuration.
func SitesDir(host string) string { return filepath.Join(filepath.Dir(host), "sites") }

// SitePath returns the configuration of a named site, given the path of the host's.
func SitePath(host, name string) string { return filepath.Join(SitesDir(host), name, "zodbrepl.yaml") }

// SiteOf returns the named site to which a database of this name would belong.
func SiteOf(database string) string {
	name, _, _ := strings.Cut(database, ".")
	return name
}

// CheckSiteName returns an error unless a new site may have this name.
func CheckSiteName(name string) error {
	if len(name) > maxSiteName || !isName(name) || strings.Contains(name, ".") {
		return fault.New(fault.Usage, "%.100q is not a valid name for a site", name).
			Remedy("use up to %d letters, digits, '-' and '_', and begin with a letter or digit", maxSiteName)
	}
	return nil
}

// HasSite reports whether the host has a named site, also if this user may not read it. A directory without a
// configuration is no site: init writes that file last.
func HasSite(host, name string) bool {
	if name == DefaultSite || CheckSiteName(name) != nil {
		return false
	}
	path := SitePath(host, name)
	if fi, err := os.Stat(filepath.Dir(path)); err != nil || !fi.IsDir() {
		return false
	}
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// SiteNames returns the named sites of the host, sorted.
func SiteNames(host string) (names []string, err error) {
	entries, err := os.ReadDir(SitesDir(host))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	for _, e := range entries {
		if HasSite(host, e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names, err
}
