package app

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// Host has the configurations of the sites of this host: the default one, and those in the directory sites beside it.
// A site that is selected by its name depends on no other one.
type Host struct {
	Default *ConfigFile

	mu    sync.Mutex
	named map[string]*ConfigFile
}

// NewHost returns the host that has its configuration at a path. It reads nothing.
func NewHost(path string) *Host {
	return &Host{Default: &ConfigFile{Path: path}, named: map[string]*ConfigFile{}}
}

// hostOf returns the host of a run.
func hostOf(c *Common) *Host {
	if c.Host != nil {
		return c.Host
	}
	return NewHost(cmp.Or(c.ConfigPath, os.Getenv("ZODBREPL_CONFIG"), DefaultConfig))
}

// Named returns the configuration of a named site, which need not exist.
func (h *Host) Named(name string) *ConfigFile {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.named[name] == nil {
		h.named[name] = &ConfigFile{Path: config.SitePath(h.Default.Path, name), Site: name}
	}
	return h.named[name]
}

// FileOf returns the configuration of the named site that a value of --storage selects, as in "shop" or "shop.main".
// For any other value it returns the default configuration.
func (h *Host) FileOf(name string) *ConfigFile {
	if named := config.SiteOf(name); config.HasSite(h.Default.Path, named) {
		return h.Named(named)
	}
	return h.Default
}

// Sites returns the configurations of this user's sites, which for root are all. The default one comes first. It is
// left out if it has no database, unless there is no other, so the list is never empty.
func (h *Host) Sites() (files []*ConfigFile, err error) {
	names, err := config.SiteNames(h.Default.Path)
	if err != nil && !isOfAnotherUser(err) {
		return []*ConfigFile{h.Default}, fault.New(nil, "cannot list the sites of this host").Because(err)
	}
	for _, name := range names {
		if file := h.Named(name); !isOfAnotherUser(unix.Access(file.Path, unix.F_OK)) {
			files = append(files, file)
		}
	}
	if len(files) == 0 || h.hasDefaultSite() {
		files = slices.Insert(files, 0, h.Default)
	}
	return files, nil
}

// HasNamedSites reports whether the host has any named site, also of another user.
func (h *Host) HasNamedSites() bool {
	names, _ := config.SiteNames(h.Default.Path)
	return len(names) > 0
}

// isOfAnotherUser reports whether an error only says that a file is not for this user. Root has no such excuse.
func isOfAnotherUser(err error) bool { return errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 }

// hasDefaultSite reports whether the default configuration has databases of this user, or may have.
func (h *Host) hasDefaultSite() bool {
	file, err := h.Default.Read()
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist) && !isOfAnotherUser(err)
	}
	return len(file.Storages) > 0
}

// Select returns the configuration of the site with a name, which may be that of a database, or without a name Sites.
func (h *Host) Select(name string) ([]*ConfigFile, error) {
	if name == "" {
		return h.Sites()
	}
	return []*ConfigFile{h.FileOf(name)}, nil
}

// Databases returns those of all Sites, and the first error of a configuration.
func (h *Host) Databases() (all []site.Settings, err error) {
	files, err := h.Sites()
	for _, file := range files {
		databases, unread := file.Databases()
		all = append(all, databases...)
		err = cmp.Or(err, unread)
	}
	return all, err
}

// ExplainName adds the names of the sites to the error about a name that the default configuration does not have.
func (h *Host) ExplainName(name string, err error) error {
	isUnknown := errors.Is(err, errNoSuchDatabase) || errors.Is(err, fs.ErrNotExist)
	if name == "" || !isUnknown || h.FileOf(name) != h.Default {
		return err
	}
	named, _ := config.SiteNames(h.Default.Path) // err says enough
	if len(named) == 0 {
		return err
	}

	databases, _ := h.Default.Databases()
	for _, db := range slices.Backward(databases) {
		named = slices.Insert(named, 0, db.Name)
	}
	return fault.New(fault.Usage, "this host has no site and no database %q", name).
		Remedy("give --storage one of these names: %s", fault.Text(strings.Join(named, ", ")))
}

// SeveralSites returns the refusal of a command that must be told which site it is for.
func SeveralSites(what string, files []*ConfigFile) error {
	var names []string
	for _, file := range files {
		names = append(names, file.Name())
	}
	return fault.New(fault.Usage, "%s works on one site, and this host has %d: %s", what, len(names),
		strings.Join(names, ", ")).Keeping("nothing was changed").Remedy("select one of them with --storage NAME")
}
