package app

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// ConfigFile is the configuration of a site. It is parsed once for all databases, and again only after a change.
type ConfigFile struct {
	Path string
	Site string // the name of a named site; "": it is the default one

	mu     sync.Mutex
	parsed fs.FileInfo // of the file before it was parsed; nil: it was not
	file   config.File
	index  map[string]int  // of the databases in file, by name
	all    []site.Settings // nil until Databases is called
	odd    []Oddity        // nil until Oddities is called
}

// Name returns the name by which --storage selects the whole site. The default site goes by the name of its database,
// if it has only one.
func (c *ConfigFile) Name() string {
	if c.Site != "" {
		return c.Site
	}
	if file, _ := c.Read(); len(file.Storages) == 1 {
		return file.Storages[0].Name
	}
	return config.DefaultSite
}

// isWholeSite reports whether the value of --storage names this site, and none of its databases.
func (c *ConfigFile) isWholeSite(name string) bool {
	if name != cmp.Or(c.Site, config.DefaultSite) {
		return false
	}
	_, err := c.storage(name)
	return errors.Is(err, errNoSuchDatabase)
}

// CheckName returns an error unless the value of --storage names this site, or one of its databases.
func (c *ConfigFile) CheckName(name string) error {
	if c.isWholeSite(name) {
		return nil
	}
	_, err := c.storage(name)
	return err
}

// Read returns the configuration as it is now. A service must not prune by a retention that the operator has since
// raised.
func (c *ConfigFile) Read() (config.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.refresh()
	return c.file, err
}

func (c *ConfigFile) refresh() error {
	now, _ := os.Stat(c.Path) // ReadConfig reports the error
	if was := c.parsed; was != nil && now != nil && os.SameFile(was, now) && was.ModTime().Equal(now.ModTime()) &&
		was.Size() == now.Size() && was.Mode() == now.Mode() {
		return nil
	}
	file, err := ReadConfig(c.Path)
	if err == nil {
		err = c.checkNames(file)
	}
	if isOfAnotherUser(err) && (c.Site != "" || NewHost(c.Path).HasNamedSites()) {
		err = fault.New(nil, "").Because(err).Remedy("run the command as root, or as the user of that site")
	}
	if err != nil {
		return err
	}

	c.parsed = now
	c.file = file
	c.all = nil
	c.odd = nil
	c.index = map[string]int{}
	for i, s := range file.Storages {
		c.index[s.Name] = i
		file.Storages[i].Site = c.Site
	}
	return nil
}

// checkNames refuses a database of a named site that --storage would look for in another configuration.
func (c *ConfigFile) checkNames(file config.File) error {
	for _, s := range file.Storages {
		if c.Site != "" && config.SiteOf(s.Name) != c.Site {
			return fault.New(fault.Usage, "%s: the name of the database %s does not begin with that of its site",
				c.Path, s.Name).Remedy("name it %s, or with several databases %s.%s", c.Site, c.Site, s.Name)
		}
	}
	return nil
}

// Databases returns where each database is. Their addresses are parsed once for all jobs.
func (c *ConfigFile) Databases() ([]site.Settings, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.refresh()
	for _, s := range c.file.Storages[len(c.all):] {
		c.all = append(c.all, site.Of(s))
	}
	return c.all, err
}

var errNoSuchDatabase = fmt.Errorf("no such database: %w", fault.Usage)

// storage returns the settings of a database as they are now.
func (c *ConfigFile) storage(name string) (config.Storage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refresh(); err != nil {
		return config.Storage{}, err
	}
	i, ok := c.index[name]
	if !ok {
		names := slices.Sorted(maps.Keys(c.index))
		next := "give --storage the name of a database in that file, such as " +
			strings.Join(names[:min(len(names), 5)], ", ")
		if len(c.index) == 0 {
			next = noDatabase(c.file)
		}
		return config.Storage{}, fault.New(errNoSuchDatabase, "%s has no database %q", c.Path, name).
			Remedy("%s", fault.Text(next))
	}
	return c.file.Storages[i], nil
}
