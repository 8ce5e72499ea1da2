package main

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/incremental"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/nice"
	"zodbrepl/internal/nodename"
	"zodbrepl/transport"
)

// setting is a setting of the configuration file: the value of an option that is not on the command line.
type setting struct {
	name  string
	check func(value string) error // beyond what the option itself accepts; nil: nothing
}

// The settings of flags that several commands share, to be appended to their own.
const (
	placeSettings = " key limit-rate ssh-command accept-new-host-key log-format log-level"
	httpSettings  = " http-names:http-name http-users tls-cert tls-key"
	limitSettings = " max-lag max-age max-drill-age max-verify-age " +
		"max-audit-age max-copy-verify-age min-free min-free-for"
	zeoSettings = " zeo-storage zeo-cert zeo-key zeo-clients"
)

// settings are all that a file may have. Options that are meant for one run, or that give something up, are no
// settings.
var settings []setting

var plainSettings = []setting{
	{"data", nil},
	{"repository", nil},
	{"from", transport.CheckTarget},
	{"targets", transport.CheckTarget},
	{"blobs", nil},
	{"no-blobs", nil},
	{"blob-link", nil},
	{"blob-grace", nil},
	{"codec", func(name string) error { _, err := codec.ByName(strings.ToLower(name)); return err }},
	{"level", nil},
	{"jobs", nil},
	{"parallel", nil},
	{"node-name", nodename.Check},
	{"nice", func(level string) error { _, err := nice.Parse(strings.ToLower(level)); return err }},
	{"full-every", isAge},
	{"full-above", nil},
	{"full-at", func(times string) error { _, err := incremental.ParseTimeOfDay(times); return err }},
	{"patches", nil},
	{"master-address", nil},
	{"accept-handover", nil},
	{"exec", nil},
	{"interval", nil},
	{"http", nil},
	{"serve-http", nil},
	{"http-names", nil},
	{"http-users", nil},
	{"tls-cert", nil},
	{"tls-key", nil},
	{"refresh", nil},
	{"zeo", nil},
	{"zeo-storage", nil},
	{"zeo-cert", nil},
	{"zeo-key", nil},
	{"zeo-clients", nil},
	{"zeo-blobs", nil},
	{"max-lag", nil},
	{"max-age", nil},
	{"max-drill-age", isAge},
	{"max-verify-age", isAge},
	{"max-audit-age", isAge},
	{"max-copy-verify-age", isAge},
	{"min-free", isSize},
	{"min-free-for", isAge},
	{"drain-limit", nil},
	{"increment-every", nil},
	{"increment-size", isSize},
	{"durable-every", nil},
	{"prune", nil},
	{"prune-targets", nil},
	{"keep-last", nil},
	{"keep-hourly", nil},
	{"keep-daily", nil},
	{"keep-weekly", nil},
	{"keep-monthly", nil},
	{"keep-yearly", nil},
	{"keep-within", isAge},
	{"cut-chains", nil},
	{"quarantine-age", isAge},
	{"scratch", nil},
	{"python", nil},
	{"max-download", isSize},
	{"key", checkKeyPath},
	{"limit-rate", isSize},
	{"ssh-command", nil},
	{"accept-new-host-key", nil},
	{"log-format", nil},
	{"log-level", nil},
}

// The settings in which the unit m is months, and minutes.
const (
	ageSettings = "full-every max-drill-age max-verify-age max-audit-age max-copy-verify-age " +
		"min-free-for keep-within quarantine-age"
	durationSettings = "blob-grace interval refresh max-lag max-age drain-limit increment-every durable-every " +
		"hook-timeout"
)

func isAge(text string) error { _, err := retention.ParseAge(text); return err }

func isSize(text string) error {
	if _, err := transport.ParseRate(text); err != nil {
		return fmt.Errorf("%q is not valid: %w", text, err)
	}
	return nil
}

// isConfigurable reports whether a command has settings.
func (c *command) isConfigurable() bool { return c.settings != "" }

// optionOf returns the option of a command that a setting sets, "" if there is none.
func (c *command) optionOf(setting string) string {
	c.once.Do(func() {
		if !c.isConfigurable() {
			return
		}
		all := c.settings + " node-name"
		for _, t := range traitSettings {
			if c.is.has(t.is) {
				all += " " + strings.ReplaceAll(t.settings, "*", c.name)
			}
		}
		c.optionBySetting = pairsIn(all)
	})
	return c.optionBySetting[setting]
}

// traitSettings are the settings that a command has by its traits. * is its name.
var traitSettings = []struct {
	is       trait
	settings string
}{
	{forEach, "parallel"},
	{hooked, "before-*:before after-*:after on-failure hook-timeout"},
	{replays, "before-replay after-replay after-promote on-failure"},
	{notifies, "webhook notify hook-timeout"},
	{pings, "ping-*:ping"},
}

// firstCommand returns a command that has the setting, and its option.
func (s setting) firstCommand() (c *command, option string) {
	c = allCommands[slices.IndexFunc(allCommands, func(c *command) bool { return c.optionOf(s.name) != "" })]
	return c, c.optionOf(s.name)
}

func misplaced(path string, s setting, value config.Setting, err error) error {
	return fault.New(fault.Usage, "%s:%d:%d: %s", path, value.Line, value.Column, s.name).Because(err)
}

// withExample adds the next step to an error about a file that has none.
func withExample(err error) error {
	if !errors.Is(err, fault.Usage) || fault.Next(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).
		Remedy("correct the file; zodbrepl config example prints one with every setting")
}

func (s setting) accepts(value string) error {
	if s.check == nil {
		return nil
	}
	return s.check(value)
}

// isList reports whether the setting may have several values.
func (s setting) isList() bool {
	return s.name == "targets" || s.name == "master-address" || s.name == "http-names"
}

// readConfig reads a file and checks every value in it.
func readConfig(path string) (config.File, error) {
	file, err := config.Read(path, settingNames())
	if errors.Is(err, fs.ErrNotExist) && path == defaultConfig {
		err = fault.New(nil, "this host has no configuration").Because(err).
			Remedy("give its file with --config, or create one from zeo.conf with the command init")
	}
	if err == nil {
		err = expandFile(file)
	}
	if err == nil {
		err = checkValues(file)
	}
	return file, withExample(err)
}

func settingNames() []string {
	names := make([]string, len(settings))
	for i, s := range settings {
		names[i] = s.name
	}
	return names
}

// checkValues returns an error when a command would not accept a value for its option.
func checkValues(file config.File) error {
	trials := map[*command]*values{} // options that only serve to try values
	for _, storage := range file.Storages {
		for _, s := range settings {
			value, ok := storage.Settings[s.name]
			if !ok {
				continue
			}
			if s.name == "node-name" && value.Own {
				return misplaced(file.Path, s, value, fault.New(fault.Usage, "a node has one name for all databases").
					Remedy("move node-name to the top level of the file"))
			}
			if err := s.validate(trials, value.Values); err != nil {
				return misplaced(file.Path, s, value, err)
			}
		}
	}
	return nil
}

// validate returns an error when a command would not accept the values for its option. All commands of a setting
// accept the same values, so it asks the first one.
func (s setting) validate(trials map[*command]*values, all []string) (err error) {
	if len(all) > 1 && !s.isList() {
		return errors.New("only one value is allowed")
	}
	command, option := s.firstCommand()
	if trials[command] == nil {
		if trials[command], err = command.newValues(); err != nil {
			return err
		}
	}
	for _, value := range all {
		if err := trials[command].assign(option, value); err != nil {
			return fmt.Errorf("%q is not valid: %w", value, err)
		}
		if err := s.accepts(value); err != nil {
			return err
		}
	}
	return nil
}
