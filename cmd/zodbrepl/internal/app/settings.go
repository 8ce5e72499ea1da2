package app

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/incremental"
	"zodbrepl/incremental/codec"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/lowimpact"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/transport"
)

// Setting is a setting of the configuration file: the value of an option that is not on the command line.
type Setting struct {
	Name  string
	check func(value string) error // beyond what the option itself accepts; nil: nothing
}

// The settings of flags that several commands share, to be appended to their own.
const (
	PlaceSettings = " key limit-rate ssh-command accept-new-host-key log-format log-level"
	HTTPSettings  = " http-names:http-name http-users tls-cert tls-key public"
	LimitSettings = " max-lag max-age max-drill-age max-verify-age " +
		"max-audit-age max-copy-verify-age min-free min-free-for invalidation-queue-size"
	ZEOSettings = " zeo-storage zeo-cert zeo-key zeo-clients"
)

// Settings are all that a file may have. Options that are meant for one run, or that give something up, are no
// settings.
var Settings []Setting

var plainSettings = []Setting{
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
	{"time-zone", func(name string) error { _, err := timezone.Load(name); return err }},
	{"nice", func(level string) error { _, err := lowimpact.ParsePriority(strings.ToLower(level)); return err }},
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
	{"public", checkListener},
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
	{"invalidation-queue-size", nil},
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

// The settings that are ages, and durations.
const (
	AgeSettings = "full-every max-drill-age max-verify-age max-audit-age max-copy-verify-age " +
		"min-free-for keep-within quarantine-age"
	DurationSettings = "blob-grace interval refresh max-lag max-age drain-limit increment-every durable-every " +
		"hook-timeout"
)

func isAge(text string) error { _, err := retention.ParseAge(text); return err }

func isSize(text string) error {
	if _, err := transport.ParseRate(text); err != nil {
		return fmt.Errorf("%q is not valid: %w", text, err)
	}
	return nil
}

// IsConfigurable reports whether a command has settings.
func (c *Command) IsConfigurable() bool { return c.Settings != "" }

// OptionOf returns the option of a command that a setting sets, "" if there is none.
func (c *Command) OptionOf(setting string) string {
	c.once.Do(func() {
		if !c.IsConfigurable() {
			return
		}
		all := c.Settings + " node-name time-zone"
		for _, t := range traitSettings {
			if c.Is.Has(t.is) {
				all += " " + strings.ReplaceAll(t.settings, "*", c.Name)
			}
		}
		c.optionBySetting = pairsIn(all)
	})
	return c.optionBySetting[setting]
}

// traitSettings are the settings that a command has by its traits. * is its name.
var traitSettings = []struct {
	is       Trait
	settings string
}{
	{ForEach, "parallel"},
	{Hooked, "before-*:before after-*:after on-failure hook-timeout"},
	{Replays, "before-replay after-replay after-promote on-failure"},
	{Notifies, "webhook notify hook-timeout"},
	{Pings, "ping-*:ping"},
}

// firstCommand returns a command that has the setting, and its option.
func (s Setting) firstCommand() (c *Command, option string) {
	c = AllCommands[slices.IndexFunc(AllCommands, func(c *Command) bool { return c.OptionOf(s.Name) != "" })]
	return c, c.OptionOf(s.Name)
}

// Misplaced adds the position of a setting in the configuration file to the error about its value.
func Misplaced(path string, s Setting, value config.Setting, err error) error {
	return fault.New(fault.Usage, "%s:%d:%d: %s", path, value.Line, value.Column, s.Name).Because(err)
}

// WithExample adds the next step to an error about a file that has none.
func WithExample(err error) error {
	if !errors.Is(err, fault.Usage) || fault.Next(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).
		Remedy("correct the file; zodbrepl config example prints one with every setting")
}

func (s Setting) accepts(value string) error {
	if s.check == nil {
		return nil
	}
	return s.check(value)
}

// IsList reports whether the setting may have several values.
func (s Setting) IsList() bool {
	return s.Name == "targets" || s.Name == "master-address" || s.Name == "http-names" || s.Name == "public"
}

// ReadConfig reads a file and checks every value in it.
func ReadConfig(path string) (config.File, error) {
	file, err := config.Read(path, SettingNames())
	if errors.Is(err, fs.ErrNotExist) && path == DefaultConfig {
		err = fault.New(nil, "this host has no configuration").Because(err).
			Remedy("give its file with --config, or create one from zeo.conf with the command init")
	}
	if err == nil {
		err = ExpandFile(file)
	}
	if err == nil {
		err = CheckValues(file)
	}
	return file, WithExample(err)
}

func SettingNames() []string {
	names := make([]string, len(Settings))
	for i, s := range Settings {
		names[i] = s.Name
	}
	return names
}

// CheckValues returns an error when a command would not accept a value for its option.
func CheckValues(file config.File) error {
	trials := map[*Command]*Values{} // options that only serve to try values
	for _, storage := range file.Storages {
		for _, s := range Settings {
			value, ok := storage.Settings[s.Name]
			if !ok {
				continue
			}
			if s.Name == "node-name" && value.Own {
				return Misplaced(file.Path, s, value, fault.New(fault.Usage, "a node has one name for all databases").
					Remedy("move node-name to the top level of the file"))
			}
			if err := s.Validate(trials, value.Values); err != nil {
				return Misplaced(file.Path, s, value, err)
			}
		}
	}
	return refuseZoneOfDatabase(file)
}

// Validate returns an error when a command would not accept the values for its option. All commands of a setting
// accept the same values, so it asks the first one.
func (s Setting) Validate(trials map[*Command]*Values, all []string) (err error) {
	if len(all) > 1 && !s.IsList() {
		return errors.New("only one value is allowed")
	}
	command, option := s.firstCommand()
	if trials[command] == nil {
		if trials[command], err = command.NewValues(); err != nil {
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
