package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/daemon"
	"zodbrepl/cmd/zodbrepl/internal/runner"
	"zodbrepl/cmd/zodbrepl/internal/service"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/nodename"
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
	p := &planLoader{console: r.Console(), probes: new(timeout.Probes)}
	for _, option := range r.Given {
		word := "--" + option.Name + "=" + strings.Join(option.Values, "")
		switch {
		case app.HasWord("webhook notify ping hook-timeout", option.Name):
			p.receivers = append(p.receivers, word)
		case option.Name != "storage":
			p.selection = append(p.selection, word)
		}
	}
	if o.File != nil { // a database that is added later is not this service's
		p.selection = append(p.selection, "--storage", o.Storage)
	}
	if !r.Overrides("node-name") {
		p.namedBy = o.File
	}

	systemd := daemon.NewBeacon(log)
	err := runner.Run(ctx, runner.Options{Load: p.load, Timing: serviceTiming, Log: log,
		Program: runner.Program{Path: "/proc/self/exe", Environment: app.Inherited},
		Alive:   func(status string) { systemd.Tell(plain.Line(status), time.Now()) }})
	return asService(ctx, err)
}

// planLoader reads the configuration for the service.
type planLoader struct {
	selection []string        // the options that each command gets
	receivers []string        // the options that only the service gets
	namedBy   *app.ConfigFile // nil: the node has its name from the command line or the environment
	console   *ui.Console
	probes    *timeout.Probes
}

// resolve returns the options that a command has for the database of the service.
func (p *planLoader) resolve(ctx context.Context, words ...string) (app.Options, error) {
	r, err := app.NewRequest(ctx, slices.Concat([]string{"zodbrepl"}, words, p.selection), io.Discard, io.Discard)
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
	if err := p.followNodeName(); err != nil {
		return nil, err
	}
	own, err := p.resolve(ctx, slices.Concat([]string{service.Command}, p.receivers)...)
	if err != nil {
		return nil, err
	}
	resolved, err := p.resolve(ctx, "check")
	if err != nil {
		return nil, err
	}
	node := &resolved.(*checkOptions).nodeOptions
	if node.Data == "" {
		return nil, fault.New(fault.Usage, "run: no Data.fs is configured").
			Remedy("set this host up with zodbrepl init, or give the setting data")
	}
	node.Is |= app.Serves // like serve, it records no finding: Data.fs may be replaced while it is read

	c := own.Shared()
	c.Data, c.Repository, c.DB = node.Data, node.Repository, node.DB
	plan := &runner.Plan{Data: node.Data, Repository: backend.Dir(node.DB.Repository.Local()),
		HasFrom: node.DB.Configured.From.Name != "", Selection: p.selection, MaxLag: node.maxLag,
		Notifier: app.Notifying(ctx, *p.console, own, false).Notifier, Check: p.checkOf(node)}
	return plan, addConfiguration(plan, c)
}

// followNodeName gives the process the node name that the file has now. The first request has put the earlier one into
// the environment, where it would hide the file's.
func (p *planLoader) followNodeName() error {
	if p.namedBy == nil {
		return nil
	}
	file, err := p.namedBy.Read()
	if err != nil || len(file.Storages) == 0 {
		return err
	}
	return os.Setenv(nodename.Variable, app.First(file.Storages[0], "node-name"))
}

// checkOf returns the function with which the service checks a node.
func (p *planLoader) checkOf(node *nodeOptions) func(context.Context, service.Record) monitor.Verdict {
	return func(ctx context.Context, r service.Record) monitor.Verdict {
		o := observed{nodeOptions: node, probes: p.probes, log: slog.New(slog.DiscardHandler)}
		result, err := o.readWith(ctx, r)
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
