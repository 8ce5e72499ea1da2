package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

//go:embed zodbrepl.yaml
var exampleConfig string

func configCommand() *app.Command {
	return &app.Command{
		Name:      "config",
		Usage:     "check or show the configuration file, or print an example",
		Arguments: []string{"check|show|example"},
		Text: `The configuration file lists the databases of this host, and for each of them
the options that do not change from run to run. With it, "zodbrepl backup"
backs up all databases. --storage selects one of them, and so does its path
in --data, --repository or --from. With other paths, a command uses only its
own options. Each further site of the host has its file in the directory
sites beside it.

check reads the file as every command does, and also warns of settings that
are valid but probably unintended. show prints each effective value with its
line number, or with the environment variable that sets it. example prints a
file with every setting. Without a file, check and show use the database of
ZODBREPL_DATA, ZODBREPL_REPOSITORY and the other environment variables.`,
		Example: "zodbrepl config check",
		Usual:   "config json",
		Is:      app.Portable,
		Options: func() app.Options { return &configOptions{} },
		Run:     app.Each(runConfig),
	}
}

type configOptions struct{ app.Common }

func (o *configOptions) Flags() []cli.Flag {
	// Not from ZODBREPL_STORAGE: a hook that asks for the settings gets those of all databases.
	storage := app.TextFlag(&o.Storage, "storage", "", "read only the site that has the name or the database `NAME`")
	return []cli.Flag{o.ConfigFlag(), storage, o.JSONFlag()}
}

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

func runConfig(ctx context.Context, o *configOptions, out *ui.Console) error {
	what := o.Arguments[0]
	if what == "example" {
		return out.Report(configDocument{Config: app.DefaultConfig, Example: exampleConfig},
			func(w io.Writer) { fmt.Fprint(w, exampleConfig) })
	}
	if what != "check" && what != "show" {
		return fault.New(fault.Usage, "config %s: expected check, show or example", what)
	}
	host := app.NewHost(cmp.Or(o.ConfigPath, app.DefaultConfig))
	files, err := host.Select(o.Storage)
	if err != nil {
		return err
	}

	var doc configDocument
	if what == "check" {
		doc.Warnings = app.MisspeltVariables()
	}
	var sites []effective
	var mistakes []error
	for _, file := range files {
		e, err := ui.Interruptible(ctx, func() (effective, error) { return o.readEffective(file) })
		if err == nil && what == "check" { // cluster managers ask for the settings also while a mount hangs
			err = e.checkUsable()
		}
		if err != nil {
			mistakes = append(mistakes, host.ExplainName(o.Storage, err))
			continue
		}
		if what == "check" {
			mistakes = append(mistakes, doc.addOddities(ctx, e, len(files) > 1))
		}
		sites = append(sites, e)
		doc.Settings = append(doc.Settings, e.shown()...)
	}
	wrong := errors.Join(mistakes...)
	if len(sites) == 0 || what == "check" && len(sites) < len(files) {
		return wrong
	}
	doc.Config = sites[0].Path

	return cmp.Or(wrong, out.Report(doc, func(w io.Writer) {
		if what == "show" {
			printSettings(w, doc.Settings)
		}
		for _, text := range spelledOut(doc.Settings) {
			plain.Fprintf(w, "note: %s\n", text)
		}
		if what == "check" {
			o.printCheck(w, doc, sites)
		}
	}))
}

// addOddities adds the warnings about a site, and returns an error if one of them cannot work.
func (doc *configDocument) addOddities(ctx context.Context, e effective, isOneOfSeveral bool) (wrong error) {
	for _, odd := range e.oddities(ctx) {
		if isOneOfSeveral {
			odd.Text = e.Path + ": " + odd.Text
		}
		doc.Warnings = append(doc.Warnings, odd.Text)
		if odd.Wrong {
			wrong = fault.New(fault.Usage, "%s: two databases share a repository or target", e.Path).
				Remedy("give every database a repository and targets of its own")
		}
	}
	return wrong
}

func printSettings(w io.Writer, settings []storageSetting) {
	t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(t, "DATABASE\tSETTING\tLINE\tVALUE")
	for _, s := range settings {
		plain.Fprintf(t, "%s\t%s\t%s\t%s\n", s.Storage, s.Setting, cmp.Or(s.Variable, strconv.Itoa(s.Line)),
			strings.Join(s.Values, ", "))
	}
	t.Flush()
}

func (o *configOptions) printCheck(w io.Writer, doc configDocument, sites []effective) {
	for _, text := range doc.Warnings {
		plain.Fprintf(w, "warning: %s\n", text)
	}
	found := "no error"
	if n := len(doc.Warnings); n > 0 {
		found = fault.Count(n, "warning")
	}
	what := cmp.Or(doc.Config, "environment")
	if len(sites) > 1 {
		what = fault.Count(len(sites), "site")
	}
	databases := 0
	for _, e := range sites {
		databases += len(e.Storages)
	}
	plain.Fprintf(w, "%s: %s, %s\n", what, fault.Count(databases, "database"), found)

	if databases > 0 {
		check := fault.Run("check", "--preflight")
		if path := o.Advisor().Config; path != "" {
			check = check.With("--config", path)
		}
		ui.PrintNext(w, "  ", "before going live, run "+check.String()+" on each host")
	}
}
