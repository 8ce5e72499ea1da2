package app

import (
	"cmp"
	"flag"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
)

// Values are the options of one command for one database while they are resolved: the options struct, and access to
// its fields by the names of their flags. A command sees the struct alone.
type Values struct {
	command *Command
	options Options
	flags   []cli.Flag
	set     *flag.FlagSet

	isByPath      bool // a path has selected the database
	isWithoutData bool // the setting data is not to be taken
}

// NewValues returns the defaults of a command, with the given options.
func (c *Command) NewValues(given ...GivenOption) (*Values, error) {
	v := &Values{command: c, options: c.Options(), set: flag.NewFlagSet(c.Name, flag.ContinueOnError)}
	v.flags = c.FlagsOf(v.options)
	shared := v.options.Shared()
	shared.Command, shared.Use, shared.Is, shared.Given = c.Name, c.Use, c.Is, map[string]bool{}
	for _, f := range v.flags {
		if err := f.Apply(v.set); err != nil {
			return v, err
		}
	}
	for _, option := range given {
		values, err := v.expandGiven(option)
		if err == nil {
			err = v.assign(option.Name, values...)
		}
		if err != nil {
			return v, err
		}
	}
	shared.IsRepositoryTyped, shared.IsDataTyped = v.isSet("repository"), v.isSet("data")
	shared.IsKeyTyped, shared.areTargetsTyped = v.isSet("key"), len(v.targets()) > 0
	shared.TypedKeeps = shared.GivenKeeps()
	if err := checkKeyPath(shared.Key); err != nil && shared.IsKeyTyped {
		shared.Key = ""
		return v, fault.New(fault.Usage, "%s: --key", c.Name).Because(err)
	}
	return v, nil
}

// finish is the last step, when the options have their values from all sources.
func (v *Values) finish() error { return cmp.Or(v.cleanPaths(), v.setDatabase()) }

// assign sets an option, or adds to a list.
func (v *Values) assign(name string, values ...string) error {
	for _, value := range values {
		if name == "codec" || name == "nice" {
			value = strings.ToLower(value)
		}
		if err := v.set.Set(name, value); err != nil {
			return explained(FindFlag(v.flags, name), err)
		}
	}
	v.options.Shared().Given[name] = true
	return nil
}

func (v *Values) isSet(name string) bool { return v.options.Shared().Given[name] }

// Text returns the value of an option, "" if the command does not have the option.
func (v *Values) Text(name string) string {
	if f := v.set.Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// IsRepositoryTyped reports whether the command line has -r.
func (v *Values) IsRepositoryTyped() bool { return v.options.Shared().IsRepositoryTyped }

func (v *Values) IsOn(name string) bool { return v.Text(name) == "true" }

func (v *Values) isOff(name string) bool { return v.Text(name) == "false" }

// setFrom sets the options that are not set yet from a database of the configuration, or only the named settings.
func (v *Values) setFrom(file *ConfigFile, storage config.Storage, only ...string) error {
	v.options.Shared().File = file
	return v.setSome(file, storage, only...)
}

// setSome is setFrom for a run for which the database is not selected.
func (v *Values) setSome(file *ConfigFile, storage config.Storage, only ...string) error {
	for _, s := range Settings {
		value, ok := storage.Settings[s.Name]
		if !ok || v.command.OptionOf(s.Name) == "" || len(only) > 0 && !slices.Contains(only, s.Name) {
			continue
		}
		if err := v.setDefault(s, value.Values); err != nil {
			return Misplaced(file.Path, s, value, err)
		}
	}
	return nil
}

// setDefault sets the option of a setting, unless it is set.
func (v *Values) setDefault(s Setting, values []string) error {
	option := v.command.OptionOf(s.Name)
	if v.isSet(option) || v.IsOn("offline") && s.Name != "data" || v.isMoot(option) {
		return nil
	}
	for _, value := range values {
		if err := cmp.Or(s.accepts(value), v.assign(option, value)); err != nil {
			return err
		}
	}
	return v.assign(option) // an empty list overrides the file, too
}

// isMoot reports whether the options that are set leave nothing to do for another one.
func (v *Values) isMoot(option string) bool {
	switch option {
	case "exec":
		return v.isOff("accept-handover")
	case "from":
		return v.isOff("preflight") // check asks the one that watch follows
	case "http", "zeo":
		return v.IsOn("once")
	case "data":
		return v.isWithoutData || v.isRepairOfRepository()
	case "blobs", "blob-link":
		return v.IsOn("no-blobs") || v.isRepairOfRepository()
	case "no-blobs":
		return v.Text("blobs") != ""
	}
	return false
}

func (v *Values) isRepairOfRepository() bool {
	return v.command.Use.Has(site.Repairs) && v.isSet("from") && !v.isSet("data")
}
