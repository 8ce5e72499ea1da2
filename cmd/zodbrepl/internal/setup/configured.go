package setup

import (
	"context"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
)

// hasConfiguration reports whether this host is set up.
func (h *host) hasConfiguration() bool {
	file, err := app.ReadConfig(h.Config)
	return err == nil && len(file.Storages) > 0
}

// asksForNothingNew reports whether the configuration has databases, and all that the command line says about them.
// Then init needs no zeo.conf, and works with a file that a person has written.
func (h *host) asksForNothingNew() bool {
	file, err := app.ReadConfig(h.Config)
	if err != nil || len(file.Storages) == 0 { // planConfig reports the error
		return false
	}
	for _, st := range file.Storages {
		has := site.Of(st)
		isIn := func(list []site.Address, typed string) bool {
			a := site.Parse(typed)
			return slices.ContainsFunc(list, func(b site.Address) bool {
				return h.standsFor(a, st.Name, b) && hasOptionsOf(b, a)
			})
		}
		if h.Given["repository"] && !isIn([]site.Address{has.Repository}, h.Repository) {
			return false
		}
		for _, list := range h.targets {
			for _, target := range config.SplitPlaces(list) {
				if !isIn(append(has.Targets, has.From), target) {
					return false
				}
			}
		}
	}
	return len(h.Arguments) == 0 || hasStoragesOf(file, siteConfigsAt(h.Arguments[0]))
}

// standsFor reports whether a typed repository or target is the one that a database has, or the directory above it.
func (h *host) standsFor(typed site.Address, database string, has site.Address) bool {
	return typed.LeadsTo(has) || typed.Below(h.subdirectoryOf(database)).LeadsTo(has)
}

// isTyped reports whether --target names a target of a database.
func (h *host) isTyped(database string, target site.Address) bool {
	for _, list := range h.targets {
		for _, typed := range config.SplitPlaces(list) {
			if h.standsFor(site.Parse(typed), database, target) {
				return true
			}
		}
	}
	return false
}

// hasOptionsOf reports whether an address has each option of a typed one.
func hasOptionsOf(has, typed site.Address) bool {
	options := optionsOf(has.WithoutKey())
	for name, values := range optionsOf(typed.WithoutKey()) {
		if !slices.Equal(options[name], values) {
			return false
		}
	}
	return keepsKey(has, typed)
}

func optionsOf(a site.Address) url.Values {
	u, err := url.Parse(a.String())
	if err != nil || !a.IsURL {
		return nil
	}
	return u.Query()
}

// hasStoragesOf reports whether there is one site, and a configuration has each Data.fs of it.
func hasStoragesOf(file config.File, found []siteConfig) bool {
	conf, err := onlySite(found)
	if err != nil {
		return false
	}
	for _, st := range conf.storages {
		isIt := func(has config.Storage) bool { return site.IsSamePath(app.First(has, "data"), st.Data.Text) }
		if st.Data.Text != "" && !slices.ContainsFunc(file.Storages, isIt) {
			return false
		}
	}
	return true
}

// loadDatabases takes the databases from the configuration.
func (h *host) loadDatabases(ctx context.Context) error {
	file, err := app.ReadConfig(h.Config)
	if err != nil {
		return err
	}
	if len(file.Storages) == 0 {
		return fault.New(fault.Usage, "init: %s", file.WhyNoDatabase()).
			Remedy("set this host up first, with --target and --start")
	}

	h.isConfigured = true
	for _, st := range file.Storages {
		db := &initDatabase{Name: st.Name, Data: app.First(st, "data")}
		if db.Data == "" {
			return fault.New(fault.Usage, "init: the database %s in %s has no setting data", st.Name, h.Config)
		}
		if err := db.readNode(ctx, fault.New(nil, "%s: data %s", h.Config, db.Data)); err != nil {
			return err
		}
		h.Databases = append(h.Databases, db)
	}
	h.takeSettings(file)
	return nil
}

// readNode finds the owner and the role of a database. ifMissing begins the error about its directory.
func (db *initDatabase) readNode(ctx context.Context, ifMissing *fault.Error) error {
	fi, exists, err := statDataOrDirectory(db.Data)
	if err != nil {
		return ifMissing.Because(err).
			Remedy("run init on the host or in the container of the server, as its user or as root\n" +
				"on a new standby, create the directory of Data.fs for that user")
	}

	state, _, err := node.ReadState(ctx, db.Data)
	db.owner, db.role = app.OwnerOf(fi), state.Role
	db.isMaster = exists && state.Role != node.Standby
	return err
}

// statDataOrDirectory describes a Data.fs, or its directory if the file does not exist.
func statDataOrDirectory(data string) (fi fs.FileInfo, exists bool, err error) {
	fi, err = os.Stat(data)
	if !errors.Is(err, fs.ErrNotExist) {
		return fi, err == nil, err
	}
	fi, err = os.Stat(filepath.Dir(data))
	return fi, false, err
}

// takeSettings gives the databases what a configuration says about them.
func (h *host) takeSettings(file config.File) {
	h.retention = retentionOf(file.Storages[0])
	for _, db := range h.Databases {
		i := slices.IndexFunc(file.Storages, func(st config.Storage) bool { return st.Name == db.Name })
		has := site.Of(file.Storages[i])
		db.settings = file.Storages[i]
		db.Blobs, db.Repository = has.Blobs, has.Repository.String()
		db.targets, db.Targets = has.Targets, site.Texts(has.Targets)
		db.from, db.From = has.From, has.From.String()
		db.Key, db.configuredKey = has.Key, has.Key
	}
}

// changesFor returns the changes that give a setting one value for all databases.
func (h *host) changesFor(name, value string) (changes []config.Change) {
	for _, db := range h.Databases {
		change := config.Change{Name: name, Value: value}
		if db.settings.Settings[name].Own {
			change.Storage = db.Name
		}
		if app.First(db.settings, name) != value && !slices.Contains(changes, change) {
			changes = append(changes, change)
		}
	}
	return changes
}

// changeSettings replaces the configuration by one with some other values.
func (h *host) changeSettings(changes []config.Change) error {
	if len(changes) == 0 {
		return nil
	}
	if err := config.SetInFile(h.Config, app.SettingNames(), changes...); err != nil {
		return err
	}
	h.wrote(h.Config)

	file, err := app.ReadConfig(h.Config)
	if err != nil {
		return err
	}
	h.takeSettings(file)
	return nil
}

func (h *host) hasWritten(path string) bool { return slices.Contains(h.Written, path) }

func (h *host) wrote(path string) {
	if !h.hasWritten(path) {
		h.Written = append(h.Written, path)
	}
}
