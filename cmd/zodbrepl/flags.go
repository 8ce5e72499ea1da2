package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/nodename"
	"zodbrepl/internal/notify"
	"zodbrepl/transport"
)

// These functions return a flag that writes to a field of an options struct. names is the long name, or the long and
// the short one: "data f". The word between backquotes in usage is the placeholder of the value.

func textFlag(to *string, names, value, usage string) *cli.StringFlag {
	all := strings.Fields(names)
	return &cli.StringFlag{Destination: to, Name: all[0], Aliases: all[1:], Value: value, Usage: usage}
}

func intFlag(to *int, names string, value int, usage string) cli.Flag {
	all := strings.Fields(names)
	return &cli.IntFlag{Destination: to, Name: all[0], Aliases: all[1:], Value: value, Usage: usage}
}

func listFlag(to *[]string, name, usage string) cli.Flag {
	return &cli.GenericFlag{Value: (*list)(to), Name: name, Usage: usage + "; may be repeated"}
}

func isListFlag(f cli.Flag) bool {
	generic, ok := f.(*cli.GenericFlag)
	if ok {
		_, ok = generic.Value.(*list)
	}
	return ok
}

// list is the value of an option that may be repeated. It splits nothing: see setting.split.
type list []string

func (l *list) String() string { return strings.Join(*l, " ") }

// Set implements cli.Generic.
func (l *list) Set(value string) error {
	*l = append(*l, strings.TrimSpace(value))
	return nil
}

func choiceFlag(to *string, name string, of []string, usage string) cli.Flag {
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

func optionalFlag(to *optional, name, usage string) cli.Flag {
	return &cli.GenericFlag{Value: to, Name: name, Usage: usage}
}

// optional is the value of an option for which an empty text is not the same as none.
type optional struct {
	text  string
	given bool
}

func (o *optional) String() string { return o.text }

// Set implements cli.Generic.
func (o *optional) Set(text string) error {
	*o = optional{text, true}
	return nil
}

// needed is an option that a command cannot do without. The check of cli would print the whole help.
type needed struct{ *cli.StringFlag }

// namesOf returns the long name of a flag, and its short one or "". The method Names runs a regular expression, which
// for all flags takes a noticeable part of a backup that finds nothing new.
func namesOf(f cli.Flag) (long, short string) {
	var aliases []string
	switch f := f.(type) {
	case needed:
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

// findFlag returns the flag with that long or short name, nil if there is none.
func findFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if long, short := namesOf(f); name != "" && (name == long || name == short) {
			return f
		}
	}
	return nil
}

// dataFlag names the Data.fs that a command works on.
func (c *common) dataFlag(usage string) needed { return needed{textFlag(&c.data, "data f", "", usage)} }

func (c *common) repositoryFlag() cli.Flag {
	return needed{textFlag(&c.repository, "repository r", "",
		"the `REPOSITORY`: a directory, or "+transport.RemoteForms())}
}

func (c *common) dirFlag() cli.Flag {
	return needed{textFlag(&c.repository, "repository r", "", "the `DIR` of the repository; it must exist")}
}

func (c *common) dryRunFlag() cli.Flag {
	return boolFlag(&c.dryRun, "dry-run", "show the plan and change nothing")
}

func (c *common) jsonFlag() cli.Flag {
	return boolFlag(&c.json, "json", "print the result as JSON; docs/schema describes it")
}

func (c *common) verboseFlag() cli.Flag {
	return boolFlag(&c.verbose, "verbose v", "report each step, also on success")
}

func (c *common) jobsFlag() cli.Flag {
	return intFlag(&c.jobs, "jobs j", 0,
		"use at most `N` parallel workers, each with a few MiB of memory; by default one for each core")
}

// checkShared returns an error for a value of a shared option that its flag accepts and no command can use.
func (c *common) checkShared() error {
	if c.given["jobs"] && c.jobs < 1 {
		return fault.New(fault.Usage, "--jobs %d: give 1 or more", c.jobs).Remedy("omit --jobs to use all cores")
	}
	for _, url := range [][2]string{{"webhook", c.webhook}, {"ping", c.ping}} {
		if err := notify.CheckURL(url[1]); c.given[url[0]] && err != nil {
			return fault.New(fault.Usage, "%s: --%s", c.command, url[0]).Because(err)
		}
	}
	if c.given["node-name"] {
		if err := nodename.Check(c.nodeName); err != nil {
			return fault.New(fault.Usage, "%s: --node-name", c.command).Because(err)
		}
	}
	if c.given["parallel"] && c.parallel < 1 {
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
