package main

import (
	"cmp"
	"flag"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
)

// values are the options of one command for one database while they are resolved: the options struct, and access to
// its fields by the names of their flags. A command sees the struct alone.
type values struct {
	command *command
	options options
	flags   []cli.Flag
	set     *flag.FlagSet
}

// newValues returns the defaults of a command, with the given options.
func (c *command) newValues(given ...givenOption) (*values, error) {
	v := &values{command: c, options: c.options(), set: flag.NewFlagSet(c.name, flag.ContinueOnError)}
	v.flags = c.flagsOf(v.options)
	shared := v.options.shared()
	shared.command, shared.use, shared.is, shared.given = c.name, c.use, c.is, map[string]bool{}
	for _, f := range v.flags {
		if err := f.Apply(v.set); err != nil {
			return v, err
		}
	}
	for _, option := range given {
		values, err := v.expandGiven(option)
		if err == nil {
			err = v.assign(option.name, values...)
		}
		if err != nil {
			return v, err
		}
	}
	shared.isRepositoryTyped, shared.isDataTyped = v.isSet("repository"), v.isSet("data")
	shared.isKeyTyped, shared.areTargetsTyped = v.isSet("key"), len(v.targets()) > 0
	shared.typedKeeps = shared.givenKeeps()
	if err := checkKeyPath(shared.key); err != nil && shared.isKeyTyped {
		shared.key = ""
		return v, fault.New(fault.Usage, "%s: --key", c.name).Because(err)
	}
	return v, nil
}

// finish is the last step, when the options have their values from all sources.
func (v *values) finish() error { return cmp.Or(v.cleanPaths(), v.setDatabase()) }

// assign sets an option, or adds to a list.
func (v *values) assign(name string, values ...string) error {
	for _, value := range values {
		if name == "codec" || name == "nice" {
			value = strings.ToLower(value)
		}
		if err := v.set.Set(name, value); err != nil {
			return explained(findFlag(v.flags, name), err)
		}
	}
	v.options.shared().given[name] = true
	return nil
}

func (v *values) isSet(name string) bool { return v.options.shared().given[name] }

// text returns the value of an option, "" if the command does not have the option.
func (v *values) text(name string) string {
	if f := v.set.Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

func (v *values) isOn(name string) bool { return v.text(name) == "true" }

func (v *values) isOff(name string) bool { return v.text(name) == "false" }

// setFrom sets the options that are not set yet from a database of the configuration, or only the named settings.
func (v *values) setFrom(file *configFile, storage config.Storage, only ...string) error {
	v.options.shared().file = file
	for _, s := range settings {
		value, ok := storage.Settings[s.name]
		if !ok || v.command.optionOf(s.name) == "" || len(only) > 0 && !slices.Contains(only, s.name) {
			continue
		}
		if err := v.setDefault(s, value.Values); err != nil {
			return misplaced(file.path, s, value, err)
		}
	}
	return nil
}

// setDefault sets the option of a setting, unless it is set.
func (v *values) setDefault(s setting, values []string) error {
	option := v.command.optionOf(s.name)
	if v.isSet(option) || v.isOn("offline") && s.name != "data" || v.isMoot(option) {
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
func (v *values) isMoot(option string) bool {
	switch option {
	case "exec":
		return v.isOff("accept-handover")
	case "from":
		return v.isOff("preflight") // check asks the one that watch follows
	case "http", "zeo":
		return v.isOn("once")
	case "data":
		return v.isRepairOfRepository()
	case "blobs", "blob-link":
		return v.isOn("no-blobs") || v.isRepairOfRepository()
	case "no-blobs":
		return v.text("blobs") != ""
	}
	return false
}

func (v *values) isRepairOfRepository() bool {
	return v.command.use.Has(site.Repairs) && v.isSet("from") && !v.isSet("data")
}
