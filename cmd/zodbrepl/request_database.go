package main

import (
	"cmp"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// completer is implemented by the options of a command that has no settings: a complete command line means the same
// on every host. Only the paths that it omits come from the environment and the configuration.
type completer interface {
	complete(line commandLine) error
}

// hasStorage reports whether --storage is among the words. The given options also have it from ZODBREPL_STORAGE.
func (l commandLine) hasStorage() bool {
	return slices.ContainsFunc(phrasesOf(l.words[2:], l.command.acceptedFlags()),
		func(p phrase) bool { return p.name == "storage" })
}

// resolveDatabase returns the paths and the connection options of the selected database, as status resolves them.
func (c *common) resolveDatabase(given ...givenOption) (*statusOptions, error) {
	for name, value := range map[string]string{"storage": c.storage, "config": c.config, "key": c.key} {
		if c.given[name] {
			given = append(given, givenOption{name, []string{value}})
		}
	}
	v, err := statusCommand().newValues(given...)
	if err != nil {
		return nil, err
	}
	several, err := v.configure()
	if len(several) > 0 {
		return nil, ambiguous(cmp.Or(c.config, defaultConfig), several, "")
	}
	db := v.options.(*statusOptions)
	c.storage, c.unconfigured = db.storage, db.unconfigured
	return db, cmp.Or(err, v.finish())
}

// ignoreDatabase keeps ZODBREPL_STORAGE out of the next steps of a run that may be about another database.
func (c *common) ignoreDatabase() { c.storage, c.config = "", "" }

// connectAs takes the connection options that the command line omits from a database.
func (c *common) connectAs(db *statusOptions) {
	c.sshCommand, c.limitRate = cmp.Or(c.sshCommand, db.sshCommand), cmp.Or(c.limitRate, db.limitRate)
	c.key = cmp.Or(c.key, db.key)
	if !c.given["accept-new-host-key"] {
		c.acceptNewHostKey = db.acceptNewHostKey
	}
}

// completeArguments gives a command the Data.fs of -f, or else of the selected database, as its last argument.
func (c *common) completeArguments(line commandLine) error {
	n := len(line.command.arguments)
	last := strings.Trim(line.command.arguments[n-1], "[]")
	switch {
	case !c.isDataTyped:
	case len(c.arguments) == n || line.hasStorage():
		return fault.New(fault.Usage, "%s: give only one of %s, -f and --storage", c.command, last)
	case len(c.arguments) == n-1:
		c.arguments, c.data = append(c.arguments, c.data), ""
	}
	if len(c.arguments) == n && line.hasStorage() {
		return fault.New(fault.Usage, "%s: give either %s or --storage", c.command, last).
			Remedy("omit one of them; a value with spaces needs quotes")
	}
	if len(c.arguments) != n-1 {
		c.ignoreDatabase()
		return nil
	}
	db, err := c.resolveDatabase()
	switch {
	case err != nil:
		return err
	case db.data == "":
		return fault.New(fault.Usage, "%s: %s is required, as no Data.fs is configured", c.command, last).
			Remedy("give %s, or --storage with a database that has the setting data", last)
	case n > 1 && site.IsSamePath(c.arguments[0], db.data):
		return fault.New(fault.Usage, "%s: %s is required, as %s is the configured Data.fs itself", c.command, last,
			db.data)
	}
	c.connectAs(db)
	c.arguments = append(c.arguments, db.data)
	return nil
}
