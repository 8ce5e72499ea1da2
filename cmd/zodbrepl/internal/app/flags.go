package app

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/notify"
	"zodbrepl/internal/sys/nodename"
	"zodbrepl/internal/sys/timezone"
	"zodbrepl/restore/clientcache"
	"zodbrepl/transport"
)

// These functions return a flag that writes to a field of an options struct. names is the long name, or the long and
// the short one: "data f". The word between backquotes in usage is the placeholder of the value.

func TextFlag(to *string, names, value, usage string) *cli.StringFlag {
	all := strings.Fields(names)
	return &cli.StringFlag{Destination: to, Name: all[0], Aliases: all[1:], Value: value, Usage: usage}
}

func IntFlag(to *int, names string, value int, usage string) cli.Flag {
	all := strings.Fields(names)
	return &cli.IntFlag{Destination: to, Name: all[0], Aliases: all[1:], Value: value, Usage: usage}
}

func ListFlag(to *[]string, name, usage string) cli.Flag {
	return &cli.GenericFlag{Value: (*list)(to), Name: name, Usage: usage + "; may be repeated"}
}

// list is the value of an option that may be repeated. It splits nothing: see Setting.split.
type list []string

func (l *list) String() string { return strings.Join(*l, " ") }

// Set implements cli.Generic.
func (l *list) Set(value string) error {
	*l = append(*l, strings.TrimSpace(value))
	return nil
}

func ChoiceFlag(to *string, name string, of []string, usage string) cli.Flag {
	return &cli.GenericFlag{Value: choice{to, of}, Name: name, Usage: usage}
}

// choice is the value of an option that is one of some words, or "".
type choice struct {
	word *string
	of   []string
}

func (c choice) String() string {
	if c.word == nil { // package flag asks the zero value
		return ""
	}
	return *c.word
}

// Set implements cli.Generic.
func (c choice) Set(word string) error {
	if word = strings.ToLower(word); word == "warning" { // as Python and syslog call the level
		word = "warn"
	}
	if !slices.Contains(c.of, word) {
		return fmt.Errorf("expected one of %s", strings.Join(c.of, ", "))
	}
	*c.word = word
	return nil
}

func OptionalFlag(to *Optional, name, usage string) cli.Flag {
	return &cli.GenericFlag{Value: to, Name: name, Usage: usage}
}

// Optional is the value of an option for which an empty text is not the same as none.
type Optional struct {
	Text  string
	Given bool
}

func (o *Optional) String() string { return o.Text }

// Set implements cli.Generic.
func (o *Optional) Set(text string) error {
	*o = Optional{text, true}
	return nil
}

// Needed is an option that a command cannot do without. The check of cli would print the whole help.
type Needed struct{ *cli.StringFlag }

// namesOf returns the long name of a flag, and its short one or "". The method Names runs a regular expression, which
// for all flags takes a noticeable part of a backup that finds nothing new.
func namesOf(f cli.Flag) (long, short string) {
	var aliases []string
	switch f := f.(type) {
	case Needed:
		long, aliases = f.Name, f.Aliases
	case *cli.StringFlag:
		long, aliases = f.Name, f.Aliases
	case switchFlag:
		long, aliases = f.Name, f.Aliases
	case *cli.GenericFlag:
		long, aliases = f.Name, f.Aliases
	default:
		long, aliases = f.Names()[0], f.Names()[1:]
	}
	if len(aliases) > 0 {
		short = aliases[0]
	}
	return long, short
}

// FindFlag returns the flag with that long or short name, nil if there is none.
func FindFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if long, short := namesOf(f); name != "" && (name == long || name == short) {
			return f
		}
	}
	return nil
}

// DataFlag names the Data.fs that a command works on.
func (c *Common) DataFlag(usage string) Needed { return Needed{TextFlag(&c.Data, "data f", "", usage)} }

func (c *Common) RepositoryFlag() cli.Flag {
	return Needed{TextFlag(&c.Repository, "repository r", "",
		"the `REPOSITORY`: a directory, or "+transport.RemoteForms())}
}

func (c *Common) DirFlag() cli.Flag {
	return Needed{TextFlag(&c.Repository, "repository r", "", "the `DIR` of the repository; it must exist")}
}

func (c *Common) DryRunFlag() cli.Flag {
	return BoolFlag(&c.DryRun, "dry-run", "show the plan and change nothing")
}

func (c *Common) JSONFlag() cli.Flag {
	return BoolFlag(&c.JSON, "json", "print the result as JSON; docs/schema describes it")
}

func (c *Common) VerboseFlag() cli.Flag {
	return BoolFlag(&c.Verbose, "verbose v", "report each step, also on success")
}

func (c *Common) JobsFlag() cli.Flag {
	return IntFlag(&c.Jobs, "jobs j", 0,
		"use at most `N` parallel workers, each with a few MiB of memory; by default one for each core")
}

// QueueSizeFlag is for the commands that have the setting invalidation-queue-size. See clientcache.QueueSize.
func QueueSizeFlag(size *int) cli.Flag {
	return IntFlag(size, "invalidation-queue-size", 0,
		"the `N` of this key in zeo.conf, if that is above 100 and the file is not in the project of Data.fs. After "+
			"a failover or a rollback, N empty transactions make ZEO clients drop their caches")
}

func checkQueueSize(n int) error {
	if n < 0 || n > clientcache.MaxQueueSize {
		return fmt.Errorf("%d is not valid: give the number in zeo.conf, at most %d", n, clientcache.MaxQueueSize)
	}
	return nil
}

// checkShared returns an error for a value of a shared option that its flag accepts and no command can use.
func (c *Common) checkShared() error {
	if c.Given["jobs"] && c.Jobs < 1 {
		return fault.New(fault.Usage, "--jobs %d: give 1 or more", c.Jobs).Remedy("omit --jobs to use all cores")
	}
	for _, url := range [][2]string{{"webhook", c.Webhook}, {"ping", c.Ping}} {
		if err := notify.CheckURL(url[1]); c.Given[url[0]] && err != nil && !c.Use.Has(site.Configures) {
			return fault.New(fault.Usage, "%s: --%s", c.Command, url[0]).Because(err)
		}
	}
	if c.Given["node-name"] {
		if err := nodename.Check(c.NodeName); err != nil {
			return fault.New(fault.Usage, "%s: --node-name", c.Command).Because(err)
		}
	}
	if c.Given["time-zone"] {
		if _, err := timezone.Load(c.TimeZone); err != nil {
			return fault.New(fault.Usage, "%s: --time-zone", c.Command).Because(err)
		}
	}
	if err := checkQueueSize(c.QueueSize); err != nil {
		return fault.New(fault.Usage, "--invalidation-queue-size").Because(err)
	}
	if c.Given["parallel"] && c.parallel < 1 {
		return fault.New(fault.Usage, "--parallel %d: give 1 or more", c.parallel)
	}
	return nil
}

// explained returns the error about the value of a flag, with the values that are possible in place of "parse error",
// which the package flag reports.
func explained(f cli.Flag, err error) error {
	text, ok := strings.CutSuffix(err.Error(), "parse error")
	if !ok {
		return err
	}
	switch f.(type) {
	case *cli.IntFlag, *cli.Uint64Flag:
		return errors.New(text + "give a whole number, without a unit")
	}
	return err
}

// LogFlags are the flags of a command that logs.
func (c *Common) LogFlags() []cli.Flag {
	o := &c.OutputOptions
	return []cli.Flag{
		ChoiceFlag(&o.LogFormat, "log-format", []string{"text", "json"},
			"write the log, and the error of the command, as `FORMAT`: text (the default) or json"),
		ChoiceFlag(&o.LogLevel, "log-level", []string{"debug", "info", "warn", "error"},
			"the lowest `LEVEL` to log: debug, info, warn or error; --verbose includes info"),
	}
}
