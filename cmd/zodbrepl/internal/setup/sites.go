package setup

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// chooseSite determines the site that this run sets up or changes, and its configuration.
func (h *host) chooseSite() error {
	path, err := filepath.Abs(cmp.Or(h.output, os.Getenv("ZODBREPL_CONFIG"), app.DefaultConfig))
	if err != nil {
		return err
	}
	h.sites = app.NewHost(path)
	all, err := h.sites.Sites()
	if err != nil {
		return err
	}

	if h.Given["storage"] {
		h.file, err = h.fileWithName(h.Storage)
	} else {
		h.file, err = h.fileWithoutName(all)
	}
	if err != nil {
		return err
	}
	h.Config = h.file.Path
	h.siteName = cmp.Or(h.file.Site, h.siteName)
	for _, file := range all {
		if file != h.file && app.IsPresent(file.Path) {
			h.neighbours = append(h.neighbours, readNeighbour(file)...)
		}
	}
	return nil
}

// fileWithName returns the configuration that has a name, or that a new site of this name gets.
func (h *host) fileWithName(name string) (*app.ConfigFile, error) {
	file := h.sites.FileOf(name)
	if file.Site != "" || name == config.DefaultSite {
		return file, nil
	}
	databases, err := file.Databases()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	isNamed := func(db site.Settings) bool { return db.Name == name || config.SiteOf(db.Name) == name }
	isOther := func(db site.Settings) bool { return !isNamed(db) }
	if slices.ContainsFunc(databases, isNamed) {
		if !slices.ContainsFunc(databases, isOther) {
			h.siteName = name
		}
		return file, nil
	}
	if err := config.CheckSiteName(name); err != nil {
		return nil, fault.New(nil, "init: --storage").Because(err)
	}
	h.siteName = name
	if h.output != "" && len(databases) == 0 {
		return file, nil
	}
	if len(h.Arguments) == 0 && len(h.targets) == 0 && (len(databases) > 0 || h.sites.HasNamedSites()) {
		return nil, fault.New(fault.Usage, "init: this host has no site %q", name).
			Remedy("zodbrepl status lists the sites\nto add one, also give its zeo.conf")
	}
	return h.sites.Named(name), nil
}

// fileWithoutName returns the configuration of the site whose zeo.conf is given, or else that of the only site. A
// zeo.conf of no site is for the default one.
func (h *host) fileWithoutName(all []*app.ConfigFile) (*app.ConfigFile, error) {
	switch {
	case len(h.Arguments) == 0 && len(all) > 1:
		return nil, app.SeveralSites("init", all)
	case len(h.Arguments) == 0:
		return all[0], nil
	}
	for _, file := range all {
		if read, _ := file.Read(); file.Site != "" && hasStoragesOf(read, siteConfigsAt(h.Arguments[0])) {
			return file, nil
		}
	}
	return h.sites.Default, nil
}

// isOneOfSeveral reports whether the commands for this site need its name, or may soon.
func (h *host) isOneOfSeveral() bool { return h.file.Site != "" || len(h.neighbours) > 0 }

// defaultRepository returns the repository of a site that is given none. That of a named site is beside the default
// site's, whose user could otherwise remove it.
func (h *host) defaultRepository() string {
	if h.siteName == "" {
		return defaultRepository
	}
	return defaultRepository + "-" + h.siteName
}

// refuseLeftRepository refuses the default repository of a new named site if another user has backups in it, as after
// the removal of a site with that name.
func (h *host) refuseLeftRepository() error {
	dir := h.defaultRepository()
	fi, err := os.Stat(dir)
	if err != nil || h.siteName == "" || h.Repository != dir || h.hasConfiguration() {
		return nil
	}
	if owner := h.Databases[0].owner; app.UIDOf(fi) == app.UIDOf(owner.File) || isUnused(dir, owner) {
		return nil
	}
	return fault.New(fault.Usage, "init: %s has files of the user %s", dir, app.OwnerOf(fi).Name).
		Remedy("if they are the backups of a former site, give another name, or move that directory away")
}

// nameDatabases gives the databases of a named site their names, which are unique on the host.
func (h *host) nameDatabases() {
	for _, db := range h.Databases {
		switch {
		case h.siteName == "":
		case len(h.Databases) == 1:
			db.Name = h.siteName
		default:
			db.Name = h.siteName + "." + db.Name
		}
	}
}

// subdirectoryOf returns the directory of a database in the repository and the targets of a site with several. It does
// not depend on the site's name, so another host may know the site by another one.
func (h *host) subdirectoryOf(database string) string {
	if h.siteName == "" {
		return database
	}
	return strings.TrimPrefix(database, h.siteName+".")
}

// refuseOtherSite refuses a zeo.conf that has no Data.fs in common with the databases of the configuration.
func (h *host) refuseOtherSite() error {
	configured, _ := h.file.Databases() // planConfig reports an error
	isFound := func(has site.Settings) bool {
		return slices.ContainsFunc(h.Databases, func(db *initDatabase) bool {
			return site.IsSamePath(has.Data, db.Data)
		})
	}
	if len(configured) == 0 || slices.ContainsFunc(configured, isFound) {
		return nil
	}
	return fault.New(fault.Usage, "%s already has databases, and %s is not one of them", h.Config,
		h.Databases[0].Data).Remedy(addAnotherSite + "\nif the site has moved, edit the paths in that file")
}

// addAnotherSite is the next step when init has taken a second site for one that the host has.
const addAnotherSite = "to add another site to this host, give it a new name: add --storage NAME"
