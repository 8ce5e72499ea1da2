package setup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
	"zodbrepl/transport"
)

const defaultRepository = "/var/backups/zodb"

// Command returns the definition of init.
func Command() *app.Command {
	return &app.Command{
		Name:      "init",
		Usage:     "set up this host from the site's zeo.conf or zope.conf",
		Arguments: []string{"[ZEO.CONF|ZOPE.CONF]"},
		Text: `Writes a configuration for each FileStorage of the site, creates the
repository, runs check --preflight, and prints the next commands for this
host and for the standby. Without a file, it looks where buildout,
cookieplone and Plone's images put one. At a terminal it asks for what is
missing. As root, it prepares and tests the host for the owner of Data.fs.

It overwrites nothing: it appends to a configuration without databases, adds
each new --target to one with the same databases, and refuses one with other
databases. If the preflight is CRITICAL or UNKNOWN, it exits with code 1;
correct the problem, and run it again.`,
		Example: "zodbrepl init etc/zeo.conf -r /var/backups/zodb --target /mnt/zodb",
		Usual:   "repository target output",
		Use:     site.Configures,
		Options: func() app.Options { return &options{} },
		Run:     app.Each(runInit),
	}
}

type options struct {
	app.Common
	targets []string
	output  string
}

func (o *options) Flags() []cli.Flag {
	return []cli.Flag{
		app.TextFlag(&o.Repository, "repository r", defaultRepository,
			"the `DIR` of the repository, which is created"),
		app.ListFlag(&o.targets, "target", "copy the backups to `TARGET`: an existing directory, or "+
			transport.RemoteForms()),
		app.TextFlag(&o.output, "output o", "", "write the configuration to `FILE`; by default $ZODBREPL_CONFIG, or "+
			app.DefaultConfig),
		o.KeyFlag(), o.JSONFlag(),
	}
}

// Result is the result of init.
type Result struct {
	SiteConfig string          `json:"site_config"`
	Config     string          `json:"config"`
	Written    []string        `json:"written"`
	Databases  []*initDatabase `json:"configured"`
	Warnings   []string        `json:"warnings"`
	Level      monitor.Level   `json:"level"`
	Here       []initStep      `json:"steps_here"`
	OnStandby  []initStep      `json:"steps_on_standby"`
}

// initDatabase is a FileStorage of the site, with its settings and the result of its preflight.
type initDatabase struct {
	Name       string            `json:"storage"`
	Data       string            `json:"data"`
	Blobs      string            `json:"blobs_path,omitempty"`
	Repository string            `json:"repository"`
	Targets    []string          `json:"targets"`
	From       string            `json:"from,omitempty"`
	Key        string            `json:"key_path,omitempty"`
	Account    string            `json:"account"` // for which the preflight ran
	Level      monitor.Level     `json:"level"`
	Findings   []monitor.Finding `json:"findings"`

	targets  []site.Address // Targets, parsed
	owner    app.Owner
	from     site.Address // as configured
	isMaster bool         // there is a Data.fs, and it is no standby's
	takeOver bool         // its first backup needs --adopt

	configuredKey string // Key, or the one that the file has for all databases
}

// setup is a run of init.
type setup struct {
	*options
	Result
	dialog    *dialog     // nil: nobody can be asked
	serverDir string      // the working directory of the server; "": no path has needed it
	retention string      // the policy by which backups prune; "": they do not
	patches   string      // the notice that this run has opted in to patches
	added     standbyKeys // zero unless the targets add to an existing configuration

	addresses      map[string]site.Address // of targets, parsed
	isKeyInherited bool                    // key is from the environment
}

func (s *setup) warn(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// runInit refuses what it can before it writes. Then it creates the directories, and the configuration last. Each
// appears complete or not at all, and the next run continues after a crash.
func runInit(ctx context.Context, o *options, out *ui.Console) error {
	s := &setup{options: o, dialog: newDialog(out), addresses: map[string]site.Address{}}
	change, err := s.plan(ctx)
	if err == nil {
		err = s.makeDirectories(ctx)
	}
	if err == nil {
		err = s.writeConfig(ctx, change)
	}
	if err == nil {
		err = s.preflight(ctx)
	}
	if err == nil {
		s.adviseOnKeys(s.Level > monitor.Warning)
		s.addSteps(hasUnits())
		err = out.Report(s.Result, s.print)
	}
	if err == nil && s.Level > monitor.Warning {
		err = fault.New(nil, "init: the preflight is %s", s.Level).
			Remedy("correct the problems of the preflight, then run init again\nif a setting is wrong, edit %s",
				s.Config)
	}
	if err == nil {
		return nil
	}
	if len(s.Written) == 0 {
		return app.Keeping(err, "nothing was written")
	}
	return fault.New(nil, "").Because(err).
		Keeping("Data.fs is unchanged; init wrote %s", strings.Join(s.Written, ", "))
}

// plan determines the databases and the new configuration, and writes nothing.
func (s *setup) plan(ctx context.Context) (change configChange, err error) {
	if s.Config, err = filepath.Abs(cmp.Or(s.output, os.Getenv("ZODBREPL_CONFIG"), app.DefaultConfig)); err != nil {
		return change, err
	}
	site, err := s.findSite(ctx)
	if err != nil {
		return change, err
	}
	if err := s.addDatabases(ctx, site); err != nil {
		return change, err
	}
	if err := s.choosePlaces(ctx); err != nil {
		return change, err
	}
	for _, db := range s.Databases {
		if db.From == "" && !app.IsPresent(db.Data) {
			return change, fault.New(nil, "%s does not exist, and no target is a directory to follow", db.Data).
				Remedy("if this host is the master, start the server, and run init again\n" +
					"if it is a standby, give the directory that receives the backups with --target")
		}
	}
	return s.planConfig(ctx)
}

func (s *setup) print(w io.Writer) {
	line := func(label, text string) {
		if text != "" {
			plain.Fprintf(w, "%-11s %s\n", label, text)
		}
	}
	line("read", s.SiteConfig)
	for _, path := range s.Written {
		line("wrote", path)
	}
	if n := len(s.Written); n == 0 || s.Written[n-1] != s.Config {
		line("unchanged", s.Config)
	}
	line("retention", s.retention)
	line("patches", s.patches)
	for _, warning := range s.Warnings {
		line("warning", warning)
	}
	for _, db := range s.Databases {
		fmt.Fprintln(w)
		line("database", db.Name)
		line("data", db.Data)
		line("blobs", cmp.Or(db.Blobs, "none: the storage has no blob-dir"))
		line("repository", db.Repository)
		for _, target := range db.Targets {
			line("target", target)
		}
		line("key", db.Key)
		line("preflight", fmt.Sprintf("%s for the user %s", db.Level, db.Account))
		for _, f := range db.Findings {
			if f.Level != monitor.OK {
				plain.Fprintf(w, "  %s - %s\n", f.Level, f.Text)
				ui.PrintNext(w, "    ", f.Next)
			}
		}
	}
	heading := "Next, on this host:"
	if s.Level > monitor.Warning {
		heading = "When the problems are corrected, on this host:"
	}
	printSteps(w, heading, s.Here)
	printSteps(w, "On the standby:", s.OnStandby)
}
