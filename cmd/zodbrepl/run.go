package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/daemon"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/runner"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
)

func runCommand() *app.Command {
	return &app.Command{
		Name:  service.Command,
		Usage: "run everything that this host does for a database (daemon)",
		Text: `Runs backup --live on a master, and watch on a standby. It changes between
them when promote, handover or rejoin changes the role. Every week it runs
verify, and on a master drill. No timer and no cron line is needed.

All paths and settings come from the configuration or the environment. When
the file changes, run restarts its job; if the file is not valid, it keeps
the last valid settings. No command needs run to be stopped.

A job that fails is started again. After a refusal or a divergence, run stays
up, and continues when you have removed the cause.

Each minute it does the work of check. It reports each problem to --webhook
and --notify, and its state to --ping. On SIGTERM, a master backs up the last
commits, and a standby writes its index.`,
		Example:   "zodbrepl run --storage main",
		Codes:     []int{75},
		Usual:     "storage config",
		Is:        app.Serves | app.Notifies | app.Pings | app.Aggregates,
		Unchanged: "nothing was started",
		Grace:     22, // its job has service.StopLimit
		Settings:  "log-format log-level",
		Options:   func() app.Options { return &runOptions{} },
		Run:       runService,
	}
}

type runOptions struct{ app.Common }

func (o *runOptions) Flags() []cli.Flag { return o.LogFlags() }

func (o *runOptions) Mode() app.Mode { return app.Mode{Service: true} }

// serviceTiming has the intervals of the service. Tests shorten them.
var serviceTiming = runner.DefaultTiming

func runService(ctx context.Context, r *app.Request) error {
	if err := r.Jobs[0].Invalid; err != nil {
		return err
	}
	o, log := r.Options.Shared(), r.Console().ServiceLogger()
	p := &planLoader{request: r, probes: new(timeout.Probes)}
	for _, option := range r.Given {
		switch {
		case app.HasWord("webhook notify ping hook-timeout", option.Name):
			p.receivers = append(p.receivers, option)
		case option.Name != "storage":
			p.selection = append(p.selection, option)
		}
	}
	if o.File != nil { // a database that is added later is not this service's
		p.selection = append(p.selection, app.GivenOption{Name: "storage", Values: []string{o.Storage}})
	}

	systemd := daemon.NewBeacon(log)
	err := runner.Run(ctx, runner.Options{Load: p.load, Timing: serviceTiming, Log: log,
		Program: runner.Program{Path: "/proc/self/exe", Environment: os.Environ()},
		Alive:   func(status string) { systemd.Tell(plain.Line(status), time.Now()) }})
	return asService(ctx, err)
}

// servedNode has the settings of the node that the service checks. No command line has their options.
type servedNode struct{ nodeOptions }

func (o *servedNode) Flags() []cli.Flag { return o.WithPlace(o.nodeFlags()...) }

// Like serve, the service records no finding: Data.fs may be replaced while it is read.
var servedNodeSettings = &app.Command{Name: service.Command, Use: site.Observes, Is: app.ForEach | app.Serves,
	Settings: nodeSettings, Options: func() app.Options { return &servedNode{} }}

// planLoader reads the configuration for the service.
type planLoader struct {
	request   *app.Request
	selection []app.GivenOption // the options that each job gets
	receivers []app.GivenOption // the options that only the service gets
	probes    *timeout.Probes
}

// resolve returns the settings of the service's database as they are now.
func (p *planLoader) resolve(ctx context.Context, c *app.Command, given ...app.GivenOption) (app.Options, error) {
	r, err := p.request.Reload(ctx, c, slices.Concat(given, p.selection))
	if err != nil {
		return nil, err
	}
	if r.IsForSeveral() {
		return nil, fault.New(fault.Usage, "the configuration has several databases").
			Remedy("select one of them with --storage, and run one service for each")
	}
	return r.Jobs[0].Options, r.Jobs[0].Invalid
}

func (p *planLoader) load(ctx context.Context) (*runner.Plan, error) {
	own, err := p.resolve(ctx, p.request.Command, p.receivers...)
	if err != nil {
		return nil, err
	}
	resolved, err := p.resolve(ctx, servedNodeSettings)
	if err != nil {
		return nil, err
	}
	node := &resolved.(*servedNode).nodeOptions
	if node.Data == "" {
		return nil, fault.New(fault.Usage, "run: no Data.fs is configured").
			Remedy("set this host up with zodbrepl init, or give the setting data")
	}

	c := own.Shared()
	c.Data, c.Repository, c.DB = node.Data, node.Repository, node.DB
	ctx = c.DB.Site.Context(ctx)
	plan := &runner.Plan{NodeName: c.DB.Site.NodeName, Data: node.Data,
		Repository: backend.Dir(node.DB.Repository.Local()),
		HasFrom:    node.DB.Configured.From.Name != "", MaxLag: node.maxLag,
		Notifier: app.Notifying(ctx, *p.request.Console(), own, false).Notifier, Check: p.checkOf(node)}
	for _, option := range p.selection {
		plan.Selection = append(plan.Selection, "--"+option.Name+"="+strings.Join(option.Values, ""))
	}
	return plan, addConfiguration(plan, c)
}

// checkOf returns the function with which the service checks a node.
func (p *planLoader) checkOf(node *nodeOptions) func(context.Context, service.Record) monitor.Verdict {
	return func(ctx context.Context, r service.Record) monitor.Verdict {
		o := observed{nodeOptions: node, probes: p.probes, log: slog.New(slog.DiscardHandler)}
		result, err := o.readWith(ctx, nodecheck.Options{Running: &r})
		if err != nil {
			return monitor.UnreadableVerdict(err)
		}
		return result.Verdict
	}
}

// addConfiguration adds the settings of the jobs, and the databases that share the dead man's switch.
func addConfiguration(plan *runner.Plan, c *app.Common) error {
	plan.Settings, plan.PingOf = map[string]string{}, map[string]string{}
	for _, job := range []string{runner.Backup, runner.Watch} {
		digests, err := c.Digests(app.FindCommand(job))
		if err != nil {
			return err
		}
		for _, own := range []string{"webhook", "notify", "ping-" + job} { // a new alert must not end a full backup
			delete(digests, own)
		}
		plan.Settings[job] = fmt.Sprint(digests)
		plan.PingOf[job] = c.ValueOf("ping-" + job)
	}
	if c.File == nil {
		return nil
	}

	plan.Inputs = []string{c.File.Path}
	file, err := c.File.Read()
	_, inEnvironment := app.Setting{Name: "ping-run"}.InEnvironment()
	peers := &plan.Before
	for _, s := range file.Storages {
		ping, data := cmp.Or(cmp.Or(inEnvironment...), app.First(s, "ping-run")), app.First(s, "data")
		if s.Name == c.Storage {
			peers = &plan.After
		} else if c.Ping != "" && ping == c.Ping && data != "" {
			*peers = append(*peers, runner.Peer{Name: s.Name, Data: data})
		}
	}
	return err
}
