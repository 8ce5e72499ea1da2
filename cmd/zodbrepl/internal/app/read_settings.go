package app

import (
	"cmp"
	"flag"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
)

// ReadSettings gives flags their defaults, and then the values that the environment and the configuration have now for
// the database of c. It is for settings for which the command has no option. names is like Command.Settings.
func (c *Common) ReadSettings(names string, flags ...cli.Flag) error {
	return readSettings(c.Command, c.File, c.Storage, names, flags)
}

// readSettings reads only the environment if file is nil.
func readSettings(command string, file *ConfigFile, database, names string, flags []cli.Flag) error {
	reader := &Command{Name: command}
	reader.once.Do(func() { reader.optionBySetting = pairsIn(names) })
	v := &Values{command: reader, options: &Common{Given: map[string]bool{}}, flags: flags,
		set: flag.NewFlagSet(command, flag.ContinueOnError)}
	for _, f := range flags {
		if err := f.Apply(v.set); err != nil {
			return err
		}
	}

	if err := v.setFromEnvironment(); err != nil {
		return err
	}
	if file != nil {
		storage, err := file.storage(database)
		if err != nil {
			return err
		}
		if err := v.setFrom(file, storage); err != nil {
			return err
		}
	}
	return v.cleanPaths()
}

// ReadNotifications reads whom the settings notify of an operation, such as prune.
func (c *Common) ReadNotifications(operation string) error {
	return c.ReadSettings("webhook notify hook-timeout ping-"+operation+":ping", c.hookFlags(Notifies|Pings)...)
}

// ForStep returns the shared options for a step of a command that does the work of another one, such as the prune
// after a backup. The step has the database, the connection and the log of c, and sets its other options itself.
func (c *Common) ForStep(step *Command) (Common, error) {
	db, err := c.DB.For(step.Use)
	s := Common{Command: step.Name, Use: step.Use, Is: step.Is, DB: db,
		Storage: c.Storage, ConfigPath: cmp.Or(c.ConfigPath, DefaultConfig), Host: c.Host, File: c.File,
		NodeName: c.NodeName, Key: c.Key, IsKeyTyped: c.IsKeyTyped,
		OutputOptions: c.OutputOptions, placeOptions: c.placeOptions, Given: map[string]bool{}}
	if step.Use.Has(site.Ships) {
		s.receiveKeys(db.Targets)
	}
	return s, err
}
