package main

import (
	"cmp"
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/plain"
	"zodbrepl/internal/timeout"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

// pastReader reads what only the page shows of a database. It has a connection of its own.
func pastReader(ctx context.Context, c *common, probes *timeout.Probes, log *slog.Logger) *monitor.PastReader {
	return &monitor.PastReader{Read: func() monitor.Past {
		p, err := readPast(ctx, c, probes, log)
		if err != nil {
			p.Problem = err.Error()
		}
		return p
	}}
}

// shownRepository returns the repository that a master backs up into, or that a standby follows; "" if there is none.
func (c *common) shownRepository() (string, error) {
	st, _, err := node.ReadState(c.data)
	if c.repository == "" || st.Role == node.Standby {
		return cmp.Or(c.from, c.rekeyed(st.Source)), err
	}
	return c.repository, err
}

// searchedRepository opens the repository for a search on the page. The commands of its rows name the repository, not
// the database: with --storage, a recovery would run the configured hooks and use the live blob directory.
func searchedRepository(c *common, probes *timeout.Probes, log *slog.Logger) monitor.OpenRepository {
	return func(ctx context.Context) (backend.Place, []string, error) {
		where, err := c.shownRepository()
		if err != nil {
			return nil, nil, err
		}
		if where == "" {
			return nil, nil, fault.New(fault.Usage, "no repository is known for this database").
				Remedy("give the repository with --repository, or in the configuration")
		}
		options, err := c.shownOptions(where)
		if err != nil {
			return nil, nil, err
		}
		place, err := c.openBriefly(ctx, where, probes, log)
		return place, options, err
	}
}

// shownOptions returns the options that select a repository in a command on the page.
func (c *common) shownOptions(where string) ([]string, error) {
	if dir := transport.LocalDir(where); dir != "" { // the command is pasted in another directory
		dir, err := filepath.Abs(dir)
		return []string{"-r", dir}, err
	}
	options := []string{"-r", plain.WithoutPassword(where)}
	switch {
	case !c.sshCommand.given:
		return options, nil
	case c.sshCommand.text == "ssh":
		return append(options, "--ssh-command", "ssh"), nil
	}
	return append(options, "--ssh-command", "SSH-COMMAND"), nil // any of its arguments may be a password
}

func readPast(ctx context.Context, c *common, probes *timeout.Probes, log *slog.Logger) (monitor.Past, error) {
	where, err := c.shownRepository()
	if err != nil {
		return monitor.Past{}, err
	}
	var next retention.Options // of what another host has shipped here, that one decides
	if where == "" {
		return monitor.SkimPast(ctx, c.data, nil, next, time.Now()), nil
	}
	place, err := c.openBriefly(ctx, where, probes, log)
	if err != nil {
		return monitor.Past{}, err
	}
	defer place.Close()
	if where == c.repository {
		next, err = nextPrune(c)
	}
	return monitor.SkimPast(ctx, c.data, place, next, time.Now()), err
}

// nextPrune returns what zodbrepl prune would keep now of the repository of a command; without a Keep if nothing says
// what to keep.
func nextPrune(c *common) (retention.Options, error) {
	o, err := pruneOptionsFor(c, c.repository)
	if err != nil {
		return retention.Options{}, err
	}
	o.dryRun = true
	return o.policy()
}
