package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/board"
	"zodbrepl/cmd/zodbrepl/internal/gate"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/prune"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
)

// serveBoard answers over HTTP until stop is called, and reads the nodes until ctx ends. live is the live backup of
// the only node, or nil.
func (o *serveOptions) serveBoard(ctx context.Context, command string, nodes []observed, live *monitor.Live,
	log *slog.Logger) (stop func(), err error) {
	var databases []board.Database
	var sources []gate.Source
	for _, n := range nodes {
		d := pageDatabase(&n.Common, n.probes, n.log)
		d.Check = n.readForPage
		databases = append(databases, d)
		sources = append(sources, app.PageSource(&n.Common))
	}

	b := board.New(ctx, o.refresh, databases)
	b.Live = live
	stop, err = o.ServeHTTP(ctx, command, b.Handler(), log, sources...)
	if err != nil {
		return nil, err
	}
	b.Start(ctx)
	return stop, nil
}

// readForPage is board.Database.Check.
func (o observed) readForPage(ctx context.Context) nodecheck.Result {
	reading := o.reading
	reading.WithReach = true
	r, err := o.readWith(ctx, reading)
	if err != nil {
		r.Verdict = monitor.UnreadableVerdict(err)
	}
	return r
}

// pageDatabase returns the database of a command for the page, without a Check.
func pageDatabase(c *app.Common, probes *timeout.Probes, log *slog.Logger) board.Database {
	return board.Database{DB: c.DB, Label: c.Label(), Timeout: app.ShortPatience,
		Open: func(ctx context.Context, where site.Address) (backend.Place, error) {
			return c.OpenBriefly(ctx, where, probes, log)
		},
		ShownOptions: func(where site.Address) []string { return shownOptions(c, where) },
		NextPrune:    func() (retention.Options, error) { return nextPrune(c) }}
}

// shownOptions returns the options that select a repository in a command on the page.
func shownOptions(c *app.Common, where site.Address) []string {
	// A directory is absolute, as the command is pasted in another one.
	options := []string{"-r", cmp.Or(where.Local(), plain.WithoutPassword(where.String()))}
	if where.Local() == "" && c.SSHCommand.Given {
		options = append(options, "--ssh-command", c.ShownSSHCommand())
	}
	return options
}

// nextPrune returns what zodbrepl prune would keep now of the repository of a command; without a Keep if nothing says
// what to keep.
func nextPrune(c *app.Common) (retention.Options, error) {
	r, err := c.DB.Retention()
	if err != nil {
		return retention.Options{}, err
	}
	return prune.Options{DB: c.DB, Retention: r, DryRun: true, Jobs: c.Jobs}.Policy()
}
