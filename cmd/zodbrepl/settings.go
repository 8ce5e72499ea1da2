package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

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
	name string
	// options names the commands that have the option, with its name there if that is another one: command:option.
	options string
	check   func(value string) error // beyond what the option itself accepts; nil: nothing
}

const (
	onPlaces = "backup ship watch promote handover rejoin status check serve recover drill verify list log prune " +
		"repair check-fs export"
	onBackup = "backup handover"
	onHTTP   = "watch serve backup"
	onZEO    = "watch serve"
)

// settings are all that a file may have. Options that are meant for one run, or that give something up, are no
// settings.
var settings []setting

// The commands refer to the settings, so these cannot be initialized from them in their declaration.
func init() {
	settings = slices.Concat(plainSettings, hookSettings(), notificationSettings())
	settings[slices.Index(settingNames(), "parallel")].options = strings.Join(namesWith(forEach), " ")
}

var plainSettings = []setting{
	{"data", "backup watch promote handover rejoin status check serve check-fs index repair", nil},
	{"repository", "backup ship handover status check serve recover drill verify list log prune repair check-fs " +
		"export", nil},
	{"from", "watch promote rejoin check", transport.CheckTarget},
	{"targets", "backup:ship ship:to status:target check:target serve:target handover:target", transport.CheckTarget},
	{"blobs", "backup handover watch promote rejoin status check serve repair check-fs export", nil},
	{"no-blobs", "backup handover watch recover drill", nil},
	{"blob-link", onBackup, nil},
	{"blob-grace", "watch", nil},
	{"codec", "backup", func(name string) error { _, err := codec.ByName(strings.ToLower(name)); return err }},
	{"level", "backup", nil},
	{"jobs", "backup recover drill verify prune repair export", nil},
	{"parallel", "", nil},
	{"node-name", onPlaces + " index", nodename.Check},
	{"nice", "backup drill", func(level string) error { _, err := nice.Parse(strings.ToLower(level)); return err }},
	{"full-every", "backup", isAge},
	{"full-above", "backup", nil},
	{"full-at", "backup", func(times string) error { _, err := incremental.ParseTimeOfDay(times); return err }},
	{"master-address", "backup:require-address watch:refuse-if-address", nil},
	{"accept-handover", "watch", nil},
	{"exec", "watch promote", nil},
	{"interval", "watch", nil},
	{"http", "watch backup", nil},
	{"serve-http", "serve:http", nil},
	{"http-names", "watch:http-name serve:http-name backup:http-name", nil},
	{"http-users", onHTTP, nil},
	{"tls-cert", onHTTP, nil},
	{"tls-key", onHTTP, nil},
	{"refresh", "serve", nil},
	{"zeo", "watch", nil},
	{"zeo-storage", onZEO, nil},
	{"zeo-cert", onZEO, nil},
	{"zeo-key", onZEO, nil},
	{"zeo-clients", onZEO, nil},
	{"zeo-blobs", "watch", nil},
	{"max-lag", "watch check serve status backup", nil},
	{"max-age", "check serve status", nil},
	{"max-drill-age", "check serve status", isAge},
	{"max-verify-age", "check serve status", isAge},
	{"min-free", "check serve status", isSize},
	{"min-free-for", "check serve status", isAge},
	{"drain-limit", "promote", nil},
	{"increment-every", "backup", nil},
	{"increment-size", "backup", isSize},
	{"durable-every", "backup", nil},
	{"prune", "backup", nil},
	{"prune-targets", "backup ship", nil},
	{"keep-last", "prune", nil},
	{"keep-hourly", "prune", nil},
	{"keep-daily", "prune", nil},
	{"keep-weekly", "prune", nil},
	{"keep-monthly", "prune", nil},
	{"keep-yearly", "prune", nil},
	{"keep-within", "prune", isAge},
	{"cut-chains", "prune", nil},
	{"quarantine-age", "prune", isAge},
	{"scratch", "drill serve export", nil},
	{"python", "drill", nil},
	{"key", onPlaces, checkKeyPath},
	{"limit-rate", onPlaces, isSize},
	{"ssh-command", onPlaces, nil},
	{"accept-new-host-key", onPlaces, nil},
	{"log-format", onPlaces, nil},
	{"log-level", onPlaces, nil},
}

// The settings in which the unit m is months, and minutes.
const (
	ageSettings      = "full-every max-drill-age max-verify-age min-free-for keep-within quarantine-age"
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

// settingsOf returns the settings of a command.
func settingsOf(command string) []setting {
	if known, ok := settingsByCommand.Load(command); ok {
		return known.([]setting)
	}
	own := slices.DeleteFunc(slices.Clone(settings), func(s setting) bool { return s.option(command) == "" })
	settingsByCommand.Store(command, own)
	return own
}

var settingsByCommand sync.Map

// isConfigurable reports whether a command has settings.
func isConfigurable(command string) bool { return len(settingsOf(command)) > 0 }

// option returns the name of the option that the setting gives to a command, "" if that has none.
func (s setting) option(command string) string {
	for use := range strings.FieldsSeq(s.options) {
		if name, option, _ := strings.Cut(use, ":"); name == command {
			return cmp.Or(option, s.name)
		}
	}
	return ""
}

// optionOf returns the option of a command that a setting sets, "" if there is none.
func (c *command) optionOf(name string) string {
	for _, s := range settingsOf(c.name) {
		if s.name == name {
			return s.option(c.name)
		}
	}
	return ""
}

func (s setting) firstCommand() string { return s.options[:strings.IndexAny(s.options+" ", ": ")] }

func misplaced(path string, s setting, value config.Setting, err error) error {
	return fault.New(fault.Usage, "%s:%d:%d: %s", path, value.Line, value.Column, s.name).Because(err)
}

// withExample adds the next step to an error about a file that has none.
func withExample(err error) error {
	if !errors.Is(err, fault.Usage) || fault.Next(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).Remedy("zodbrepl config example prints a file with every setting")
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
	trials := map[string]*values{} // by command: options that only serve to try values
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
func (s setting) validate(trials map[string]*values, all []string) (err error) {
	if len(all) > 1 && !s.isList() {
		return errors.New("only one value is allowed")
	}
	command := s.firstCommand()
	if trials[command] == nil {
		if trials[command], err = findCommand(command).newValues(); err != nil {
			return err
		}
	}
	for _, value := range all {
		if err := trials[command].assign(s.option(command), value); err != nil {
			return fmt.Errorf("%q is not valid: %w", value, err)
		}
		if err := s.accepts(value); err != nil {
			return err
		}
	}
	return nil
}
