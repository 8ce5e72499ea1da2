package main

import (
	"cmp"
	"context"
	"log/slog"
	"runtime/debug"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/monitor/page"
)

// pastReader reads what only the page shows of a database. It has a connection of its own.
// It takes turns with the readings of the status, and lets them pass between the chains of a long history.
func pastReader(ctx context.Context, c *app.Common, probes *timeout.Probes, log *slog.Logger,
	t turn) *page.PastReader {
	return &page.PastReader{Read: func() page.Past {
		release := t.take()
		defer func() { release() }()
		p, err := readPast(ctx, c, probes, log, func(int64, int64) {
			debug.FreeOSMemory() // a listing needs large blocks, for which the freed entries of a chain do not serve
			release()
			release = t.take()
		})
		if err != nil {
			p.Problem = err.Error()
		}
		return p
	}}
}

// searchedRepository opens the repository for a search on the page. The commands of its rows name the repository, not
// the database: with --storage, a recovery would run the configured hooks and use the live blob directory.
func searchedRepository(c *app.Common, probes *timeout.Probes, log *slog.Logger) page.OpenRepository {
	return func(ctx context.Context) (backend.Place, []string, error) {
		where, err := c.DB.Current()
		if err != nil {
			return nil, nil, err
		}
		if where.Name == "" {
			return nil, nil, fault.New(fault.Usage, "no repository is known for this database").
				Remedy("give the repository with --repository, or in the configuration")
		}
		place, err := c.OpenBriefly(ctx, where, probes, log)
		return place, shownOptions(c, where), err
	}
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

func readPast(ctx context.Context, c *app.Common, probes *timeout.Probes, log *slog.Logger,
	pause backend.Progress) (page.Past, error) {
	where, err := c.DB.Current()
	if err != nil {
		return page.Past{}, err
	}
	var next retention.Options // of what another host has shipped here, that one decides
	if where.Name == "" {
		return monitor.ReadPast(ctx, c.Data, nil, next, time.Now()), nil
	}
	place, err := c.OpenBriefly(ctx, where, probes, log)
	if err != nil {
		return page.Past{}, err
	}
	defer place.Close()
	if where == c.DB.Repository {
		next, err = nextPrune(c)
		next.Progress = pause
	}
	return monitor.ReadPast(ctx, c.Data, place, next, time.Now()), err
}

// nextPrune returns what zodbrepl prune would keep now of the repository of a command; without a Keep if nothing says
// what to keep.
func nextPrune(c *app.Common) (retention.Options, error) {
	r, err := c.DB.Retention()
	if err != nil {
		return retention.Options{}, err
	}
	o := pruneOptions{Common: *c}
	o.DryRun = true
	return o.policy(r)
}
