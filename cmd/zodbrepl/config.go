package main

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/internal/config"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
)

//go:embed zodbrepl.yaml
var exampleConfig string

func configCommand() *command {
	return &command{
		name:      "config",
		usage:     "check or show the configuration file, or print an example",
		arguments: []string{"check|show|example"},
		text: `The configuration file lists the databases of this host, and for each of them
the options that do not change from run to run. With it, "zodbrepl backup"
backs up all databases, and --storage selects one of them. Without it, or
with --data, --repository or --from, a command uses only its own options.

check reads the file as every command does, and also warns of settings that
are valid but probably unintended. show prints each effective value with its
line number, or with the environment variable that sets it. example prints a
file with every setting.`,
		example: "zodbrepl config check",
		usual:   "config json",
		options: func() options { return &configOptions{} },
		run:     each(runConfig),
	}
}

type configOptions struct{ common }

func (o *configOptions) flags() []cli.Flag { return []cli.Flag{o.configFlag(), o.jsonFlag()} }

// configDocument is the result of config in JSON.
type configDocument struct {
	Config   string           `json:"config"`
	Settings []storageSetting `json:"settings,omitempty"`
	Warnings []string         `json:"warnings,omitempty"`
	Example  string           `json:"example,omitempty"`
}

// storageSetting is a setting of a database.
type storageSetting struct {
	Storage string   `json:"storage"`
	Setting string   `json:"setting"`
	Values  []string `json:"values"`
	Line    int      `json:"line"`
	// Variable is the one of the environment that has the values. Line is then that of the overridden value, or 0.
	Variable string `json:"variable,omitempty"`
}

// effectiveSettings returns the settings of each database, where the environment overrides the file.
func effectiveSettings(file config.File) (all []storageSetting) {
	for _, storage := range file.Storages {
		for _, s := range settings {
			shown := storageSetting{Storage: storage.Name, Setting: s.name, Line: storage.Settings[s.name].Line}
			name, values := s.inEnvironment()
			if values != nil {
				shown.Variable = name
			} else {
				values = storage.Settings[s.name].Values
			}
			for _, v := range values {
				shown.Values = append(shown.Values, plain.WithoutPassword(v))
			}
			if values != nil {
				all = append(all, shown)
			}
		}
	}
	return all
}

// checkEnvironment returns an error when a command would not accept the value of a variable.
func checkEnvironment() error {
	trials := map[string]*values{}
	for _, s := range settings {
		if name, values := s.inEnvironment(); values != nil {
			if err := s.validate(trials, values); err != nil {
				return fault.New(fault.Usage, "environment variable %s", name).Because(err)
			}
		}
	}
	return nil
}

func runConfig(ctx context.Context, o *configOptions, out *console) error {
	what := o.arguments[0]
	if what == "example" {
		return out.report(configDocument{Config: defaultConfig, Example: exampleConfig},
			func(w io.Writer) { fmt.Fprint(w, exampleConfig) })
	}
	if what != "check" && what != "show" {
		return fault.New(fault.Usage, "config %s: expected check, show or example", what)
	}
	file, err := interruptible(ctx, func() (config.File, error) { return readConfig(o.config) })
	if err != nil {
		return err
	}
	doc := configDocument{Config: file.Path}
	var wrong error
	if what == "check" { // cluster managers ask for the settings also while a mount hangs
		if err := checkEnvironment(); err != nil {
			return err
		}
		for _, odd := range oddities(ctx, file) {
			if doc.Warnings = append(doc.Warnings, odd.text); odd.wrong {
				wrong = fault.New(fault.Usage, "%s: two databases share a repository or target", file.Path).
					Remedy("give every database a repository and targets of its own")
			}
		}
	}
	doc.Settings = effectiveSettings(file)
	return cmp.Or(wrong, out.report(doc, func(w io.Writer) {
		if what == "show" {
			t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
			fmt.Fprintln(t, "DATABASE\tSETTING\tLINE\tVALUE")
			for _, s := range doc.Settings {
				plain.Fprintf(t, "%s\t%s\t%s\t%s\n", s.Storage, s.Setting, cmp.Or(s.Variable, strconv.Itoa(s.Line)),
					strings.Join(s.Values, ", "))
			}
			t.Flush()
			return
		}
		for _, text := range doc.Warnings {
			plain.Fprintf(w, "warning: %s\n", text)
		}
		found := "no error"
		if n := len(doc.Warnings); n > 0 {
			found = fault.Count(n, "warning")
		}
		plain.Fprintf(w, "%s: %s, %s\n", file.Path, fault.Count(len(file.Storages), "database"), found)
		if len(file.Storages) > 0 {
			fmt.Fprintln(w, "  next: before going live, run zodbrepl check --preflight on each host")
		}
	}))
}
