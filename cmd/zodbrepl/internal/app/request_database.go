package app

import (
	"cmp"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// completer is implemented by the options of a command that has no settings: a complete command line means the same
// on every host. Only the paths that it omits come from the environment and the configuration.
type completer interface {
	Complete(line CommandLine) error
}

// HasStorage reports whether --storage is among the words. The given options also have it from ZODBREPL_STORAGE.
func (l CommandLine) HasStorage() bool { return l.Count("storage") > 0 }

// Count returns how often an option is among the words.
func (l CommandLine) Count(option string) (n int) {
	for _, p := range phrasesOf(l.words[2:], l.Command.AcceptedFlags()) {
		if p.name == option {
			n++
		}
	}
	return n
}

// databaseOptions say where a database is, and how to reach its copies.
type databaseOptions struct {
	Common
	targets []string
}

func (o *databaseOptions) Flags() []cli.Flag {
	return o.WithPlace(TextFlag(&o.Data, "data", "", ""), TextFlag(&o.Repository, "repository", "", ""),
		TextFlag(&o.Blobs, "blobs", "", ""), ListFlag(&o.targets, "target", ""))
}

// ResolveDatabase returns the paths and the connection options of the selected database.
func (c *Common) ResolveDatabase(given ...GivenOption) (*Common, error) {
	for name, value := range map[string]string{"storage": c.Storage, "config": c.ConfigPath, "key": c.Key} {
		if c.Given[name] {
			given = append(given, GivenOption{name, []string{value}})
		}
	}
	lookup := &Command{Name: c.Command, Use: site.Observes, Is: ForEach,
		Settings: "data repository targets:target blobs" + PlaceSettings,
		Options:  func() Options { return &databaseOptions{} }}
	v, err := lookup.NewValues(given...)
	if err != nil {
		return nil, err
	}
	several, err := v.Configure()
	if len(several) > 0 {
		return nil, ambiguousAmong(c.Command, several)
	}
	db := v.options.Shared()
	c.Storage = db.Storage
	c.unconfigured = db.unconfigured
	return db, cmp.Or(err, v.finish())
}

// IgnoreDatabase keeps ZODBREPL_STORAGE out of the next steps of a run that may be about another database.
func (c *Common) IgnoreDatabase() { c.Storage, c.ConfigPath = "", "" }

// ConnectAs takes the connection options that the command line omits from a database.
func (c *Common) ConnectAs(db *Common) {
	c.SSHCommand, c.LimitRate = cmp.Or(c.SSHCommand, db.SSHCommand), cmp.Or(c.LimitRate, db.LimitRate)
	c.Key = cmp.Or(c.Key, db.Key)
	if !c.Given["accept-new-host-key"] {
		c.acceptNewHostKey = db.acceptNewHostKey
	}
}

// CompleteArguments gives a command the Data.fs of -f, or else of the selected database, as its last argument.
func (c *Common) CompleteArguments(line CommandLine) error {
	n := len(line.Command.Arguments)
	last := strings.Trim(line.Command.Arguments[n-1], "[]")
	switch {
	case !c.IsDataTyped:
	case len(c.Arguments) == n || line.HasStorage():
		return fault.New(fault.Usage, "%s: give only one of %s, -f and --storage", c.Command, last)
	case len(c.Arguments) == n-1:
		c.Arguments, c.Data = append(c.Arguments, c.Data), ""
	}
	if len(c.Arguments) == n && line.HasStorage() {
		return fault.New(fault.Usage, "%s: give either %s or --storage", c.Command, last).
			Remedy("omit one of them; a value with spaces needs quotes")
	}
	if len(c.Arguments) != n-1 {
		c.IgnoreDatabase()
		return nil
	}
	db, err := c.ResolveDatabase()
	switch {
	case err != nil:
		return err
	case db.Data == "":
		return fault.New(fault.Usage, "%s: %s is required, as no Data.fs is configured", c.Command, last).
			Remedy("give %s, or --storage with a database that has the setting data", last)
	case n > 1 && site.IsSamePath(c.Arguments[0], db.Data):
		return fault.New(fault.Usage, "%s: %s is required, as %s is the configured Data.fs itself", c.Command, last,
			db.Data)
	}
	c.ConnectAs(db)
	c.Arguments = append(c.Arguments, db.Data)
	return nil
}
