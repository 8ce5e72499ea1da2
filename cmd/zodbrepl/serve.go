package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
	"zodbrepl/transport"
)

func serveCommand() *command {
	return &command{
		name:  "serve",
		usage: "serve the status of all databases over HTTP (daemon)",
		text: `Answers GET requests: / is the status page, /status is JSON, /metrics is for
Prometheus, /role is the role of a database. /healthz returns 200 if zodbrepl
check would be OK or WARNING for all databases, else 503. /transactions
searches the repository by user, path and time.

It reads the same files as status and check, takes no lock and changes
nothing. The status comes from memory. While a disk or a mount hangs, the
last known status is shown with its age, and the result is UNKNOWN.

If other hosts can reach the address, use --tls-cert, --tls-key and
--http-users.

With --zeo, the command serves ZEO clients instead, read-only. They see the
Data.fs in its state at the start, or the recovery point of --at, which is
recovered with its blobs to a scratch directory. The directory is removed at
the end.`,
		example: "zodbrepl serve --http :8230\nzodbrepl serve --zeo :8101 -r /var/backups/zodb --at yesterday",
		codes:   []int{3, 4, 5, 75},
		usual:   "http zeo at repository",
		use:     site.Observes,
		is:      forAll | serves,
		grace:   3, // it removes what it has recovered
		settings: "data repository targets:target blobs serve-http:http refresh scratch" +
			placeSettings + httpSettings + limitSettings + zeoSettings,
		unused: []unused{
			{forZEO + " at scratch blobs", "requires --zeo", without("zeo")},
			{forHTTP + " http refresh from target max-age max-lag max-drill-age max-verify-age " +
				"max-audit-age max-copy-verify-age min-free min-free-for",
				"cannot be used with --zeo, which serves only ZEO clients", with("zeo")},
			{"data blobs", "cannot be used with --at, which recovers the Data.fs and its blobs", with("at")},
			{"repository scratch",
				"has no effect with --data, which is served as it is; to recover, replace --data with --at",
				func(v *values) bool {
					return with("zeo")(v) && with("data")(v) && !with("at")(v)
				}},
		},
		listedWith: "at:zeo scratch:zeo",
		options:    func() options { return &serveOptions{} },
		run:        serveAll,
	}
}

type serveOptions struct {
	nodeOptions
	httpOptions
	zeoOptions
	at, scratch string
	refresh     time.Duration
}

func (o *serveOptions) flags() []cli.Flag {
	return o.withPlace(slices.Concat(o.nodeFlags(),
		o.httpFlags("127.0.0.1:8230", "listen at `HOST:PORT`; without HOST on the loopback interface only"),
		o.zeoFlags(), []cli.Flag{
			atFlag(&o.at, "--zeo serves Data.fs"),
			textFlag(&o.scratch, "scratch", "/var/tmp", "with --at: recover to a new directory in `DIR`"),
			timeFlag(&o.refresh, "refresh", 30*time.Second, "read the status every `TIME`"),
		})...)
}

func (o *serveOptions) validate() error {
	if o.data == "" && o.repository == "" {
		return fault.New(fault.Usage, "serve: --data is required").
			Remedy("%s", nameNodeStep)
	}
	if _, err := o.limits(time.Now()); err != nil {
		return err
	}
	if o.refresh <= 0 {
		return fault.New(fault.Usage, "serve: --refresh %s must be greater than 0", o.refresh)
	}
	for _, where := range append(slices.Clone(o.targets), o.repository, o.from) {
		if where == "" {
			continue
		}
		if err := transport.CheckTarget(where); err != nil {
			return err
		}
	}
	return nil
}

// served is a database of serve.
type served struct {
	*serveOptions
	out *console
}

// serveAll runs one server for all databases.
func serveAll(ctx context.Context, r *request) error {
	var databases []served
	err := collect(ctx, r, func(o *serveOptions, out *console) error {
		databases = append(databases, served{o, out})
		return o.validate()
	})
	if err != nil {
		return err
	}
	if r.isForSeveral() { // no job has checked the command line
		v, err := r.newValues()
		if err = cmp.Or(err, r.checkUsed(v), mustAgree(databases)); err != nil {
			return err
		}
	}
	first, out := databases[0], r.console()
	out.outputOptions = first.outputOptions
	if first.zeo != "" {
		return runServeZEO(ctx, &first.zeoOptions, databases, out)
	}
	return runServe(ctx, databases, out)
}

// mustAgree returns an error unless the databases have the same options for the server itself.
func mustAgree(databases []served) error {
	a := databases[0]
	http, zeo := a.zeo == "", a.zeo != ""
	for _, b := range databases[1:] {
		for _, s := range []struct {
			setting, option string
			differ          bool
		}{
			{"serve-http", "http", http && a.http != b.http},
			{"http-names", "http-name", http && !slices.Equal(a.httpNames, b.httpNames)},
			{"http-users", "http-users", http && a.httpUsers != b.httpUsers},
			{"tls-cert", "tls-cert", http && a.tlsCert != b.tlsCert},
			{"tls-key", "tls-key", http && a.tlsKey != b.tlsKey},
			{"refresh", "refresh", http && a.refresh != b.refresh},
			{"log-format", "log-format", http && a.logFormat != b.logFormat},
			{"log-level", "log-level", http && a.logLevel != b.logLevel},
			{"zeo-cert", "zeo-cert", zeo && a.zeoCert != b.zeoCert},
			{"zeo-key", "zeo-key", zeo && a.zeoKey != b.zeoKey},
			{"zeo-clients", "zeo-clients", zeo && a.zeoClients != b.zeoClients},
		} {
			if s.differ {
				return fault.New(fault.Usage, "serve: the databases differ in %s, but share one server", s.setting).
					Remedy("write %s above storages in the configuration file\notherwise give --%s",
						s.setting, s.option)
			}
		}
	}
	return nil
}

// runServe answers over HTTP until a signal comes.
func runServe(ctx context.Context, databases []served, out *console) error {
	var nodes []observed
	var probes timeout.Probes
	for _, d := range databases {
		nodes = append(nodes, observed{&d.nodeOptions, &probes, d.out.logger()})
	}
	o, log := databases[0], out.serviceLogger()
	stop, err := newBoard(ctx, nodes, o.refresh).serve(ctx, o.command, o.httpOptions, log)
	if err != nil {
		return asService(ctx, err)
	}
	defer stop()
	notifyReady(log)
	<-ctx.Done()
	return nil
}
