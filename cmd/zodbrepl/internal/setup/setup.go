package setup

import (
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/config"
	"zodbrepl/cmd/zodbrepl/internal/setup/units"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/finding/triage"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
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
repository, and runs check --preflight. Without a file, it looks where
buildout, cookieplone and Plone's images put one. At a terminal it asks for
what is missing. As root, it prepares and tests the host for the owner of
Data.fs. If a target has backups, the retention and the time zone are those
of their site.

With --start it also stores the bucket's access key, which it takes from the
AWS variables or asks for, and starts the service in place of the units that
did its jobs. It waits for the first backup, which continues after Ctrl-C,
and recovers from each target on trial. Without systemd, and without --start,
it prints the commands to run.

--encrypt makes new keys, and leaves recovery.key in a directory beside the
configuration. Store a copy elsewhere. Given that copy with --key, init
compares the two, and removes its own from a master.

With a new name, --storage adds another site to this host. It gets its own
configuration, repository, keys and service, which no other site's user can
read. With the name of a site, all other options apply to that site.

On a host that is set up, --mail and --ping change only those settings.

It appends to a configuration without databases, adds each new --target to
one with the same databases, and refuses one with other databases. If the
preflight is CRITICAL or UNKNOWN, it exits with code 1. After any failure,
correct the problem, and run the same command again.`,
		Example: "zodbrepl init --target s3://acme-backup/plone --encrypt --start",
		Codes:   []int{3, 4, 75},
		Usual:   "target storage encrypt key standby restore start mail ping",
		Unused: []app.Unused{
			{Options: "old-master-off", Why: "requires --restore",
				When: func(v *app.Values) bool { return !v.IsOn("restore") }},
			{Options: "standby", Why: "cannot be used with --restore, which makes this host the master",
				When: func(v *app.Values) bool { return v.IsOn("restore") }},
		},
		Use:     site.Configures,
		Options: func() app.Options { return &options{} },
		Run:     app.Each(runInit),
	}
}

type options struct {
	app.Common
	targets []string
	output  string
	mail    string
	ping    string // not Common.Ping, to which init would report its own run

	start, encrypt   bool
	standby, restore bool
	isOldMasterOff   bool
}

func (o *options) Flags() []cli.Flag {
	return []cli.Flag{
		app.TextFlag(&o.Repository, "repository r", defaultRepository,
			"the `DIR` of the repository, which is created; for a named site, -NAME is appended to the default"),
		app.TextFlag(&o.Storage, "storage", "", "add or change the site `NAME` on this host"),
		app.ListFlag(&o.targets, "target", "copy the backups to `TARGET`: an existing directory, or "+
			transport.RemoteForms()),
		app.TextFlag(&o.output, "output o", "", "write the configuration to `FILE`; by default $ZODBREPL_CONFIG, or "+
			app.DefaultConfig),
		app.BoolFlag(&o.start, "start", "start the service, and test its first backup"),
		app.BoolFlag(&o.encrypt, "encrypt", "create new keys, and encrypt the targets"),
		app.BoolFlag(&o.standby, "standby", "make this new host a standby of the target"),
		app.BoolFlag(&o.restore, "restore", "recover a lost site, and become its master"),
		app.BoolFlag(&o.isOldMasterOff, "old-master-off",
			"with --restore: you have switched the old master off for good, so do not ask"),
		app.TextFlag(&o.mail, "mail", "", "mail each problem to `ADDRESS`, and send a test"),
		app.TextFlag(&o.ping, "ping", "", "report to the dead man's switch at `URL`"),
		o.KeyFlag(), o.JSONFlag(),
	}
}

// Complete refuses a second --key, which would replace the first.
func (o *options) Complete(line app.CommandLine) error {
	if line.Count("key") > 1 {
		return fault.New(fault.Usage, "init: --key is given more than once").
			Remedy("give each further target its key in its URL, with ?key=FILE; the user of the site must be able " +
				"to read that file")
	}
	return nil
}

// Result is the result of init.
type Result struct {
	SiteConfig string          `json:"site_config"`
	Config     string          `json:"config"`
	Written    []string        `json:"written"`
	Databases  []*initDatabase `json:"configured"`
	Warnings   []string        `json:"warnings"`
	Level      triage.Level    `json:"level"`
	Here       []initStep      `json:"steps_here"`
	OnStandby  []initStep      `json:"steps_on_standby"`
	Done       []string        `json:"steps_done,omitempty"`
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
	Level      triage.Level      `json:"level"`
	Findings   []monitor.Finding `json:"findings"`

	targets  []site.Address // Targets, parsed
	owner    app.Owner
	from     site.Address // as configured
	role     node.Role    // in its state file; "": it has none
	isMaster bool         // there is a Data.fs, and it is no standby's
	takeOver bool         // its first backup needs --adopt

	configuredKey string         // Key, or the one that the file has for all databases
	settings      config.Storage // in the configuration, once that has the database
	earlier       units.Earlier  // what a unit that runs already was given
}

// setup is a run of init. It writes the configuration, and leaves each other job to one of its parts.
type setup struct {
	*host
	serverDir string      // the working directory of the server; "": no path has needed it
	queueSize int         // see siteConfig
	added     standbyKeys // zero unless the targets add to an existing configuration

	addresses      map[string]site.Address // of targets, parsed
	isKeyInherited bool                    // key is from the environment

	keys      *keyring
	copies    *surveyor
	policy    policyChooser
	roles     roles
	alerts    alerts
	restorer  restorer
	starter   *starter
	firstCopy firstCopy
}

func newSetup(h *host) *setup {
	keys := &keyring{host: h}
	copies := &surveyor{host: h, keys: keys, surveys: map[string]survey{}}
	return &setup{host: h, addresses: map[string]site.Address{}, keys: keys, copies: copies,
		policy: policyChooser{copies}, roles: roles{copies}, alerts: alerts{h}, restorer: restorer{copies},
		starter: &starter{host: h}, firstCopy: firstCopy{copies}}
}

// Systemd is the service manager that init works with. Tests replace it.
var Systemd = units.OfHost()

func runInit(ctx context.Context, o *options, out *ui.Console) error {
	s := newSetup(&host{options: o, out: out, dialog: newDialog(out)})
	err := s.run(ctx)
	switch {
	case err == nil:
		return nil
	case s.shown.isSetup: // the result has the files that were written
		return app.Keeping(err, "no backup was removed")
	case len(s.Written) == 0:
		return app.Keeping(err, "nothing was written")
	case s.restore:
		return fault.New(nil, "").Because(err).
			Keeping("no backup was removed; init wrote %s", strings.Join(s.Written, ", "))
	}
	return fault.New(nil, "").Because(err).
		Keeping("Data.fs is unchanged; init wrote %s", strings.Join(s.Written, ", "))
}

func (s *setup) run(ctx context.Context) error {
	if err := s.chooseSite(); err != nil {
		return err
	}
	if err := s.alerts.checkAlerts(); err != nil {
		return err
	}

	namesSite := len(s.Arguments) > 0 || len(s.targets) > 0 || s.Given["repository"]
	switch {
	case s.start || s.encrypt || s.standby || s.restore:
		return s.runGuided(ctx)
	case !namesSite && (s.hasAlerts() || site.IsKey(s.Key) && s.hasConfiguration()):
		return s.runAdjustment(ctx)
	}
	return s.runPlain(ctx)
}

// runPlain refuses what it can before it writes. Then it creates the directories, and the configuration last. Each
// appears complete or not at all, and the next run continues after a crash.
func (s *setup) runPlain(ctx context.Context) error {
	s.copies.mayReadAsRoot = true
	if err := s.planDatabases(ctx); err != nil {
		return err
	}
	if err := s.refuseSharing(ctx); err != nil {
		return err
	}
	if err := s.chooseKey(); err != nil {
		return err
	}
	if err := s.roles.adviseOnMissingData(ctx); err != nil {
		return err
	}
	change, err := s.planConfig(ctx)
	if err != nil {
		return err
	}
	if err := refusePlainText(ctx, s); err != nil {
		return err
	}

	if err := s.separateSites(ctx); err != nil {
		return err
	}
	if err := s.makeDirectories(ctx); err != nil {
		return err
	}
	if err := s.writeConfig(ctx, change); err != nil {
		return err
	}
	if err := s.alerts.setAlerts(ctx); err != nil {
		return err
	}
	if err := s.preflight(ctx); err != nil {
		return err
	}

	if s.Level > triage.Warning {
		s.adviseOnKeys()
	}
	s.roles.adviseOnOtherSite(ctx)
	s.addSteps(Systemd.Has("zodbrepl-live@.service"))
	if err := s.out.Report(s.Result, s.print); err != nil {
		return err
	}
	return s.preflightFailure()
}

// planDatabases determines the databases of the site and their places, and writes nothing.
func (s *setup) planDatabases(ctx context.Context) error {
	site, err := s.findSite(ctx)
	if err != nil {
		return err
	}
	if err := s.addDatabases(ctx, site); err != nil {
		return err
	}
	if err := s.refuseOtherSite(); err != nil {
		return err
	}
	if err := s.choosePlaces(ctx); err != nil {
		return err
	}
	return s.refuseLeftRepository()
}
