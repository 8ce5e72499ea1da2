package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/pflag"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/internal/fault"
)

// repozoOptions is a command line of repozo.
type repozoOptions struct {
	backup, recover, verify    bool // the mode
	help, verbose              bool
	fullHelp                   bool // --help, and not only -h
	repository, file           string
	full, quick, gzip, killOld bool
	date                       string // "" is now
	output                     string // "" is the standard output
	blobs                      string // the blob directory; an addition
	noBlobs                    bool   // other means keep the blobs; an addition
	// ignored names the given options that have no meaning in this mode.
	ignored []string
}

func repozoUsage(format string, args ...any) error {
	return fault.New(fault.Usage, format, args...).Remedy("repozo --help shows the options")
}

// repozo compares its date with the stamps as a string, so a typing error selects a wrong backup. Hence the form of a
// date is checked, but not whether the day exists: 2024-02-31 is a common way to write the end of a month.
var repozoDate = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\d{4}(-\d\d){0,5}$`) })

// repozoFlags returns the options of repozo, which are read into o as Python's getopt does: the first word that is no
// option ends the options, and long ones may be shortened as long as they are unambiguous.
func repozoFlags(o *repozoOptions) *pflag.FlagSet {
	f := pflag.NewFlagSet("repozo", pflag.ContinueOnError)
	f.SetInterspersed(false)
	f.BoolVarP(&o.backup, "backup", "B", false, "")
	f.BoolVarP(&o.recover, "recover", "R", false, "")
	f.BoolVarP(&o.verify, "verify", "V", false, "")
	f.BoolVarP(&o.verbose, "verbose", "v", false, "")
	f.BoolVarP(&o.help, "help", "h", false, "")
	f.StringVarP(&o.repository, "repository", "r", "", "")
	f.StringVarP(&o.file, "file", "f", "", "")
	f.BoolVarP(&o.full, "full", "F", false, "")
	f.BoolVarP(&o.quick, "quick", "Q", false, "")
	f.BoolVarP(&o.gzip, "gzip", "z", false, "")
	f.BoolVarP(&o.killOld, "kill-old-on-full", "k", false, "")
	f.StringVarP(&o.date, "date", "D", "", "")
	f.StringVarP(&o.output, "output", "o", "", "")
	f.BoolP("with-verify", "w", false, "")
	var names []string
	f.VisitAll(func(f *pflag.Flag) {
		names = append(names, f.Name)
		if f.NoOptDefVal != "" {
			f.Value, f.NoOptDefVal = switchValue{f.Value}, given
		}
	})
	f.StringVar(&o.blobs, "blobs", "", "") // not in names: --b is --backup
	f.BoolVar(&o.noBlobs, "no-blobs", false, "")
	f.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		fits := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !strings.HasPrefix(n, name) })
		if len(fits) == 1 {
			name = fits[0]
		}
		return pflag.NormalizedName(name)
	})
	return f
}

// switchValue is an option without a value. pflag passes given for it; --full=1 is a mistake, as it is for getopt.
type switchValue struct{ pflag.Value }

const given = "given"

func (v switchValue) Set(s string) error {
	if s != given {
		return errors.New("it takes no value")
	}
	return v.Value.Set("true")
}

// parseRepozo reads a command line of repozo.
func parseRepozo(args []string) (o repozoOptions, err error) {
	f := repozoFlags(&o)
	if err := f.Parse(args); err != nil {
		return o, repozoUsage("%s", err)
	}
	if o.help {
		o.fullHelp = slices.ContainsFunc(args, func(arg string) bool {
			return len(arg) > len("--") && strings.HasPrefix("--help", arg)
		})
		return o, nil
	}
	paths := map[*string]func(string) (string, error){&o.file: app.CleanFile, &o.output: app.CleanFile,
		&o.blobs: app.CleanPath}
	for path, clean := range paths {
		if *path == "" {
			continue
		}
		if *path, err = clean(*path); err != nil {
			return o, repozoUsage("%s", err)
		}
	}
	modes := ""
	f.Visit(func(f *pflag.Flag) {
		if strings.Contains("BRV", f.Shorthand) {
			modes += f.Shorthand
		}
	})
	switch {
	case f.NArg() > 0:
		return o, repozoUsage("unexpected arguments: %s", strings.Join(f.Args(), ", "))
	case modes == "":
		return o, repozoUsage("one of --backup, --recover and --verify is required")
	case len(modes) > 1:
		return o, repozoUsage("-B, -R and -V exclude each other")
	case o.repository == "":
		return o, repozoUsage("--repository is required")
	case o.backup && o.file == "":
		return o, repozoUsage("--file is required to make a backup")
	case o.blobs != "" && o.verify:
		return o, repozoUsage("--blobs requires --backup or --recover")
	case o.noBlobs && (o.blobs != "" || !o.backup):
		return o, repozoUsage("--no-blobs requires --backup, and excludes --blobs")
	case o.blobs != "" && o.recover && o.output == "":
		return o, repozoUsage("--blobs needs --output")
	case o.recover && f.Changed("output") && o.output == "":
		return o, repozoUsage("--output is empty")
	case o.recover && o.date != "" && !repozoDate().MatchString(o.date):
		return o, repozoUsage("date %q is not of the form yyyy-mm-dd[-hh[-mm[-ss]]]", o.date)
	}
	for _, i := range []struct{ name, modes string }{ // the modes that ignore an option
		{"date", "BV"}, {"output", "BV"}, {"with-verify", "BV"}, {"file", "RV"}, {"kill-old-on-full", "RV"},
		{"full", "V"}, {"gzip", "V"},
	} {
		if f.Changed(i.name) && strings.Contains(i.modes, modes) {
			o.ignored = append(o.ignored, fmt.Sprintf("--%s has no meaning together with -%s and is ignored", i.name,
				modes))
		}
	}
	return o, nil
}
