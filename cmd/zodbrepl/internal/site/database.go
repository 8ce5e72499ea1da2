package site

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// Use is what a command does with its database. Without any, it works on the one repository that it is given.
type Use uint

// The uses, which a command may combine.
const (
	Ships      Use = 1 << iota // it works as the master: its repository is the own one, and its targets get backups
	Follows                    // its --from is the repository that this node follows
	Promotes                   // its repository is the own one, which it needs only to take back the role
	Observes                   // it shows a node, whose repository is the own one, or else a repository alone
	Examines                   // on a standby its repository is the followed one, from which a failover happens
	Decrypts                   // it reads transactions or blobs, for which writer.key is not enough
	Repairs                    // its --from is another copy, which may have another key
	Configures                 // it writes the settings, so their key stays out of the addresses
)

// Has reports whether u has any of these uses.
func (u Use) Has(uses Use) bool { return u&uses != 0 }

// Settings say where a database is. They are those of the file, of the environment or of a command's options.
type Settings struct {
	Name, Data, Blobs, Key string
	NodeName, MinFree      string
	SiteName               string // of a database in the configuration of a named site
	Repository, From       Address
	Targets                []Address // nil: not set
}

// Of returns the settings of a database in the configuration.
func Of(s config.Storage) Settings {
	one := func(name string) string { return cmp.Or(s.Settings[name].Values...) }
	return Settings{Name: s.Name, Data: one("data"), Blobs: one("blobs"), Key: one("key"), NodeName: one("node-name"),
		Repository: Parse(one("repository")), From: Parse(one("from")),
		Targets: ParseAll(s.Settings["targets"].Values), MinFree: one("min-free"), SiteName: s.Site}
}

// NameInZODB returns the name by which zope.conf and the other databases of its site refer to a configured database.
func (s Settings) NameInZODB() string {
	switch s.SiteName {
	case "":
		return s.Name
	case s.Name:
		return config.Only
	}
	return strings.TrimPrefix(s.Name, s.SiteName+".")
}

// Addresses returns the repositories that the database backs up to, ships to, or follows.
func (s Settings) Addresses() []Address {
	return slices.Concat([]Address{s.Repository}, s.Targets, []Address{s.From})
}

// Has reports whether a repository is one of the Addresses, perhaps through a symbolic link.
func (s Settings) Has(a Address) bool {
	return slices.ContainsFunc(s.Addresses(), a.LeadsTo)
}

// Examined returns the repository of a database for a command that Examines. The setting "repository" of a standby is
// for the time when that node is the master.
func (s Site) Examined(db Settings) (Address, error) {
	if db.From.Name == "" {
		return db.Repository, nil
	}
	st, err := s.State(db.Data)
	if err == nil && st.Role == node.Standby {
		return db.From, nil
	}
	return db.Repository, err
}

// Selection is what a command line says about its database.
type Selection struct {
	Use     Use
	Options Settings // of the command, from the command line, the environment and the selected database
	// IsKeyTyped: the key is from the command line, and replaces the key in a URL. Targets from there keep theirs.
	IsKeyTyped, AreTargetsTyped bool
	// Selected is the database of the file; nil: there is no file, or the command line selects none of it.
	Selected *Settings
	IsByPath bool // a path has selected it
}

// Database is the database of a run. Its Settings are the options of the command, with their keys.
type Database struct {
	Settings
	// Configured is the selected database. Without one it is that of the environment, unless the options name another
	// Data.fs or repository.
	Configured Settings
	// PrunesTargets replaces the setting prune-targets, for a command that has that option.
	PrunesTargets *bool

	Site        Site
	of          Selection
	unknownKeys error // a disk has not answered, so a target without a key may be meant to have one
}

// Resolve returns the database. The error says that a target might get plain text that is meant to be encrypted.
func (s Site) Resolve(of Selection) (d Database, err error) {
	d = Database{Settings: of.Options, Site: s, of: of}
	if env := s.Environment; of.Selected != nil {
		d.Configured = *of.Selected
	} else if (d.Data == "" || IsSamePath(d.Data, env.Data)) && (d.Repository.Name == "" || env.Has(d.Repository)) {
		d.Configured = env
	}
	if of.Use.Has(Configures) {
		return d, nil
	}
	d.Targets, err = d.AsTargets(d.Targets...)
	if errors.Is(err, fault.Unreachable) { // the backup goes on, and only a new plain target is refused
		d.unknownKeys = err
	} else if err != nil {
		return d, err
	}
	own := d.ownByUse()
	for _, a := range []*Address{&d.Repository, &d.From} {
		if !own.Is(*a) {
			*a = d.AsSource(*a)
		}
	}
	// A standby keeps the key with which it has followed, or it would follow a plain forgery.
	if of.Use.Has(Follows) && d.Key == "" && d.From.Name != "" {
		if st, _ := d.Site.State(d.Data); d.From.Is(Parse(st.Source)) { // the command reports an error
			key := Parse(st.Source).Key
			if key != "" && d.Configured.followsWithoutKey(d.From) { // that of the target may be writer.key
				d.From = of.Options.From
			}
			d.From = d.From.WithKey(key)
		}
	}
	return d, nil
}

// reread returns the database with the settings that the file has now. A service outlives their changes.
func (d Database) reread() (Database, error) {
	if d.of.Selected == nil || d.of.Selected.Name == "" {
		return d, nil
	}
	all, err := d.Site.File()
	i := slices.IndexFunc(all, func(s Settings) bool { return s.Name == d.of.Selected.Name })
	if err != nil || i < 0 {
		return d, cmp.Or[error](err, fault.New(fault.Usage, "the configuration has no database %q any more",
			d.of.Selected.Name).Remedy("put it back, or stop this command"))
	}
	d.Configured, d.of.Selected = all[i], &all[i]
	return d, nil
}

// For returns the database as the settings alone now give it to a command with another use.
func (d Database) For(use Use) (Database, error) {
	d, err := d.reread()
	if err != nil {
		return d, err
	}
	options := d.configuredOptions()
	if !use.Has(Ships) {
		options.Targets = nil
	}
	if !use.Has(Follows) {
		options.From = Address{}
	}
	if !use.Has(Ships | Follows) { // their keys depend on it
		options.Data = ""
	}
	other, err := d.resolveAgain(use, options)
	other.PrunesTargets = d.PrunesTargets
	if use.Has(Ships) {
		err = cmp.Or(d.Site.TargetsError, err)
	}
	return other, err
}

// configuredOptions returns the paths of the environment, or else of the selected database, and the command's key.
func (d Database) configuredOptions() Settings {
	env, file := d.Site.Environment, *cmp.Or(d.of.Selected, &Settings{})
	options := Settings{Name: d.Name, Key: d.Key, Data: cmp.Or(env.Data, file.Data), From: cmp.Or(env.From, file.From),
		Repository: cmp.Or(env.Repository, file.Repository), Targets: env.Targets}
	if env.Targets == nil {
		options.Targets = file.Targets
	}
	return options
}

// resolveAgain resolves other options with the same selected database, and the same key.
func (d Database) resolveAgain(use Use, options Settings) (Database, error) {
	return d.Site.Resolve(Selection{Use: use, Options: options, IsKeyTyped: d.of.IsKeyTyped, Selected: d.of.Selected})
}

// Owner returns the database with a selected one, if the command line selects none: its Configured is then the
// database that has the command's repository and any targets, or else empty. A repair, a prune and an audit need every
// copy.
func (d Database) Owner() Database {
	if d.of.Selected != nil {
		return d
	}

	owner := Database{Settings: d.Settings, PrunesTargets: d.PrunesTargets, Site: d.Site}
	all, _ := d.Site.Databases() // a command with paths needs no configuration
	if i := slices.IndexFunc(all, func(s Settings) bool { return s.Has(d.Repository) && s.Targets != nil }); i >= 0 {
		owner.Configured = all[i]
	}
	owner.of.Selected = new(owner.Configured)
	// The key of the command line and the targets of the environment may be those of another database.
	owner.Key = ""
	owner.Site.Environment.Targets = nil
	owner.Site.TargetsError = nil
	return owner
}

// State returns the role and position of a Data.fs. It is the zero State if data is "", or has no state file.
func (s Site) State(data string) (st node.State, err error) {
	if data != "" {
		st, _, err = node.ReadState(s.Background(), data)
	}
	return st, err
}

// Followed returns what --from names, or else the repository that this node follows or has followed, and its state.
func (d Database) Followed() (Address, node.State, error) {
	st, err := d.Site.State(d.Data)
	if d.From.Name != "" { // the command reports the error
		return d.From, st, nil
	}
	return d.rekeyed(Parse(st.Source)), st, err
}

// Current returns the repository that a master backs up into, or that a standby follows.
func (d Database) Current() (Address, error) {
	st, err := d.Site.State(d.Data)
	if d.Repository.Name == "" || st.Role == node.Standby {
		return cmp.Or(d.From, d.rekeyed(Parse(st.Source))), err
	}
	return d.Repository, err
}

// RefuseTarget returns an error if the repository into which the command backs up is a target of its Data.fs. Where
// this host has backed up before, only the note of a shipment counts, so the usual run reads no configuration for it.
func (d Database) RefuseTarget(ctx context.Context) error {
	dir := backend.Dir(d.Repository.Local())
	var all []Settings
	if _, backsUp := hints.Backups.LastSuccess(dir); !backsUp {
		all, _ = d.Site.Databases() // a command with paths needs no configuration
		all = append(all, Settings{Data: d.Data, Targets: d.Targets})
	}
	var source backend.Dir
	// A target that hangs must not stop the first backup. If it is this directory, its note of a shipment says so.
	isIt := func(a Address) bool {
		isSame, _ := comparePaths(a.Dir, string(dir))
		return isSame
	}
	for _, s := range all {
		if !IsSamePath(s.Data, d.Data) || isIt(s.Repository) {
			continue
		}
		switch i := slices.IndexFunc(s.Targets, isIt); {
		case i < 0:
		case s.Targets[i].WithKey(s.Key).Key != "":
			return fault.New(fault.Usage, "%s is an encrypted target, and a repository holds plain text", dir).
				Keeping("nothing was backed up").Remedy("give the master's own repository with -r")
		default:
			source = cmp.Or(source, backend.Dir(s.Repository.Local()))
		}
	}
	return transport.RefuseTarget(ctx, dir, d.Data, source)
}
