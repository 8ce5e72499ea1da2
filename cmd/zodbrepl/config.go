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
own options.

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

func (o *configOptions) Flags() []cli.Flag { return []cli.Flag{o.ConfigFlag(), o.JSONFlag()} }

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
	file, err := ui.Interruptible(ctx, o.readEffective)
	if err != nil {
		return err
	}
	doc := configDocument{Config: file.Path}
	var wrong error
	if what == "check" { // cluster managers ask for the settings also while a mount hangs
		if err := file.checkUsable(); err != nil {
			return err
		}
		doc.Warnings = app.MisspeltVariables()
		for _, odd := range file.oddities(ctx) {
			if doc.Warnings = append(doc.Warnings, odd.Text); odd.Wrong {
				wrong = fault.New(fault.Usage, "%s: two databases share a repository or target", file.Path).
					Remedy("give every database a repository and targets of its own")
			}
		}
	}
	doc.Settings = file.shown()
	return cmp.Or(wrong, out.Report(doc, func(w io.Writer) {
		if what == "show" {
			t := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
			fmt.Fprintln(t, "DATABASE\tSETTING\tLINE\tVALUE")
			for _, s := range doc.Settings {
				plain.Fprintf(t, "%s\t%s\t%s\t%s\n", s.Storage, s.Setting, cmp.Or(s.Variable, strconv.Itoa(s.Line)),
					strings.Join(s.Values, ", "))
			}
			t.Flush()
		}
		for _, text := range spelledOut(doc.Settings) {
			plain.Fprintf(w, "note: %s\n", text)
		}
		if what == "show" {
			return
		}
		for _, text := range doc.Warnings {
			plain.Fprintf(w, "warning: %s\n", text)
		}
		found := "no error"
		if n := len(doc.Warnings); n > 0 {
			found = fault.Count(n, "warning")
		}
		plain.Fprintf(w, "%s: %s, %s\n", cmp.Or(file.Path, "environment"),
			fault.Count(len(file.Storages), "database"), found)
		if len(file.Storages) > 0 {
			check := fault.Run("check", "--preflight")
			if path := o.Advisor().Config; path != "" {
				check = check.With("--config", path)
			}
			ui.PrintNext(w, "  ", "before going live, run "+check.String()+" on each host")
		}
	}))
}
