// Package site answers what a database consists of for one run of a command: its Data.fs, its role, its copies and
// their keys.
//
// A command declares its Use. Resolve takes the options, the environment and the configuration, and returns the
// Database. From then on the key is in each Address to which it applies, so no command can forget it:
//
//	db, err := site.Resolve(site.Sources{Use: site.Ships, Options: options, ...})
//	for _, target := range db.Targets {
//		place, err := transport.Open(target.String(), connect)
//	}
//
// The role is read whenever it is needed, because a service outlives a failover. Nothing here opens a copy.
package site

import (
	"cmp"
	"context"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/hints"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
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
	Repository, From       Address
	Targets                []Address // nil: not set
}

// Of returns the settings of a database in the configuration.
func Of(s config.Storage) Settings {
	one := func(name string) string { return cmp.Or(s.Settings[name].Values...) }
	return Settings{Name: s.Name, Data: one("data"), Blobs: one("blobs"), Key: one("key"), NodeName: one("node-name"),
		Repository: Parse(one("repository")), From: Parse(one("from")),
		Targets: ParseAll(s.Settings["targets"].Values), MinFree: one("min-free")}
}

// Addresses returns the repositories that the database backs up to, ships to, or follows.
func (s Settings) Addresses() []Address {
	return slices.Concat([]Address{s.Repository}, s.Targets, []Address{s.From})
}

// Has reports whether a repository is one of the Addresses, perhaps through a symbolic link.
func (s Settings) Has(a Address) bool {
	return slices.ContainsFunc(s.Addresses(), a.LeadsTo)
}

// Examined returns the repository for a command that Examines. The setting "repository" of a standby is for the time
// when that node is the master.
func (s Settings) Examined() (Address, error) {
	if s.Data == "" || s.From.Name == "" {
		return s.Repository, nil
	}
	st, _, err := node.ReadState(s.Data)
	if err == nil && st.Role == node.Standby {
		return s.From, nil
	}
	return s.Repository, err
}

// Sources are all that a Database is resolved from.
type Sources struct {
	Use     Use
	Options Settings // of the command, from the command line, the environment and the selected database
	// IsKeyTyped: the key is from the command line, and replaces the key in a URL. Targets from there keep theirs.
	IsKeyTyped, AreTargetsTyped bool

	Selected       *Settings // the database of the file; nil: there is no file, or the command line has turned it off
	Environment    Settings
	EnvironmentKey string // also if the environment has no database
	EnvMinFree     string // min-free in the environment
	TargetsError   error  // why the targets in the environment are not known
	// File returns the databases of the file, also if it is turned off. It is called only if they matter.
	File func() ([]Settings, error)
}

// Database is the database of a run. Its Settings are the options of the command, with their keys.
type Database struct {
	Settings
	// Configured is the selected database. Without one it is that of the environment, unless the options name another
	// Data.fs or repository.
	Configured Settings

	of Sources
}

// Resolve returns the database. The error says that a target might get plain text that is meant to be encrypted.
func Resolve(of Sources) (d Database, err error) {
	d = Database{Settings: of.Options, of: of}
	if env := of.Environment; of.Selected != nil {
		d.Configured = *of.Selected
	} else if (d.Data == "" || IsSamePath(d.Data, env.Data)) && (d.Repository.Name == "" || env.Has(d.Repository)) {
		d.Configured = env
	}
	if of.Use.Has(Configures) {
		return d, nil
	}
	if d.Targets, err = d.AsTargets(d.Targets...); err != nil {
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
		if st, _ := d.state(); d.From.Is(Parse(st.Source)) { // the command reports an error
			key := Parse(st.Source).Key
			if key != "" && d.Configured.followsWithoutKey(d.From) { // that of the target may be writer.key
				d.From = of.Options.From
			}
			d.From = d.From.WithKey(key)
		}
	}
	return d, nil
}

// Whole returns the configured database of the command's repository, if any, with the keys of its targets. A path
// turns the configuration off, but a repair and a prune need every copy: only a target may have the old chains.
func (d Database) Whole() (whole Settings) {
	if d.of.Selected != nil {
		whole = d.Configured
		whole.Targets, _ = d.Shipped() // backup and check report the error
		return whole
	}
	all, _ := d.all() // a command with paths needs no configuration
	if i := slices.IndexFunc(all, func(s Settings) bool { return s.Has(d.Repository) && s.Targets != nil }); i >= 0 {
		whole = all[i]
		whole.Targets = convert(whole.Targets, func(a Address) Address { return all[i].keyed(a, all[i].Key) })
	}
	return whole
}

// repaired is Whole for a repair whose path has turned the configuration off.
func (d Database) repaired() (none Settings) {
	if d.of.Selected != nil || !d.of.Use.Has(Repairs) {
		return none
	}
	return d.Whole()
}

// state returns the zero State if there is no Data.fs.
func (s Settings) state() (st node.State, err error) {
	if s.Data != "" {
		st, _, err = node.ReadState(s.Data)
	}
	return st, err
}

// Followed returns what --from names, or else the repository that this node follows or has followed, and its state.
func (d Database) Followed() (Address, node.State, error) {
	st, err := d.state()
	if d.From.Name != "" { // the command reports the error
		return d.From, st, nil
	}
	return d.rekeyed(Parse(st.Source)), st, err
}

// Current returns the repository that a master backs up into, or that a standby follows.
func (d Database) Current() (Address, error) {
	st, err := d.state()
	if d.Repository.Name == "" || st.Role == node.Standby {
		return cmp.Or(d.From, d.rekeyed(Parse(st.Source))), err
	}
	return d.Repository, err
}

// Shipped returns the targets of the database, as ship has them without a command line.
func (d Database) Shipped() ([]Address, error) {
	of, env := d.of, d.of.Environment
	var file Settings
	if of.Selected != nil {
		file = *of.Selected
	}
	of.Use, of.AreTargetsTyped = Ships|of.Use&Decrypts, false
	of.Options = Settings{Key: d.Key, Repository: cmp.Or(env.Repository, file.Repository), Targets: env.Targets}
	if env.Targets == nil {
		of.Options.Targets = file.Targets
	}
	ship, err := Resolve(of)
	return ship.Targets, cmp.Or(of.TargetsError, err)
}

// ShippedFrom returns the targets to which this host has shipped a repository.
func ShippedFrom(ctx context.Context, repo backend.Dir) []Address {
	return ParseAll(hints.Targets(ctx, repo))
}

// OtherTargets returns the targets of a repository besides some: those of the database, or if it has none, those to
// which this host has shipped.
func (d Database) OtherTargets(ctx context.Context, repo backend.Dir, besides []Address) (others []Address,
	areRemembered bool) {
	if others = slices.Clone(d.Whole().Targets); len(others) == 0 {
		others, areRemembered = ShippedFrom(ctx, repo), true
	}
	return slices.DeleteFunc(others, func(a Address) bool { return slices.ContainsFunc(besides, a.LeadsTo) }),
		areRemembered
}

// OtherCopies returns the copies besides the repository of the command: the own repository, the targets, and the
// repository that this node follows or has followed. Without a configuration, the targets are those that this host
// has shipped to, if the repository responds within the limit.
func (d Database) OtherCopies(limit time.Duration) (copies []Address) {
	all := append(slices.Clone(d.Targets), d.AsSource(d.Configured.Repository))
	if targets, err := d.Shipped(); err == nil && len(targets) > 0 {
		all = append(all, targets...)
	} else if dir := backend.Dir(d.Repository.Local()); d.of.Selected == nil && dir != "" {
		shipped, _ := timeout.Get(context.Background(), timeout.Limit{Where: dir, After: limit},
			func() ([]Address, error) { return ShippedFrom(context.Background(), dir), nil }, nil)
		all = append(all, shipped...)
	}
	whole := d.repaired()
	all = append(append(all, whole.Repository), whole.Targets...)
	st, _ := Settings{Data: cmp.Or(d.Data, d.Configured.Data)}.state() // its disk may be the one that was lost
	for _, a := range append(all, d.From, d.AsSource(d.Configured.From), Parse(st.Source)) {
		if a.Name != "" && !a.Is(d.Repository) && !slices.ContainsFunc(copies, a.Is) {
			copies = append(copies, d.rekeyed(a))
		}
	}
	return copies
}

// RefuseTarget returns an error if the repository into which the command backs up is a target of its Data.fs. Where
// this host has backed up before, only the note of a shipment counts, so the usual run reads no configuration for it.
func (d Database) RefuseTarget(ctx context.Context) error {
	dir := backend.Dir(d.Repository.Local())
	var all []Settings
	if _, backsUp := hints.Backups.LastSuccess(dir); !backsUp {
		all, _ = d.all() // a command with paths needs no configuration
		all = append(all, Settings{Data: d.Data, Targets: d.Targets})
	}
	var source backend.Dir
	isIt := func(a Address) bool { return isSameDirectory(a.Dir, string(dir)) }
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

// all returns the databases of the environment and of the file, also if the command line has turned that off.
func (d Database) all() ([]Settings, error) {
	if d.of.File == nil {
		return nil, nil
	}
	file, err := d.of.File()
	return append([]Settings{d.of.Environment}, file...), err
}
