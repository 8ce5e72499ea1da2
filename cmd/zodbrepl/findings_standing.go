package main

import (
	"cmp"
	"context"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/timeout"
	"zodbrepl/transport"
)

// vouching are the commands whose success people take for a sign that the data is well.
const vouching = "backup watch verify drill"

// standingFinding returns the function by which the notifications read the record of findings: see
// notify.Config.Finding. It is nil for a command that does not report them.
func standingFinding(o options, log func() *slog.Logger) func(context.Context) error {
	c := o.shared()
	if !hasWord(vouching, c.command) || o.mode().plan {
		return nil
	}
	s := standing{common: c, advice: c.advisor(), log: log, disks: new(timeout.Wary)}
	if b, ok := o.(*backupOptions); ok {
		s.targets = b.targets
	}
	return s.read
}

// standing reads the findings that concern a command.
type standing struct {
	*common
	targets []string
	advice  advisor
	log     func() *slog.Logger
	disks   *timeout.Wary
}

// read returns the first critical finding as an error, or else the reason why a record could not be read.
func (s standing) read(ctx context.Context) error {
	var err error
	if s.repository != "" && transport.LocalDir(s.repository) == "" {
		err = s.readRemote(ctx, s.repository)
	} else {
		err = s.disks.Do(ctx, briefly(cmp.Or(s.data, s.repository)), func() error { return s.readLocal(ctx) })
	}
	// Another connection in each run is worth its time only if somebody is notified.
	isHeard := cmp.Or(s.ping, s.webhook, s.notify) != ""
	for _, target := range s.targets {
		if err == nil && isHeard && transport.LocalDir(target) == "" {
			err = s.readRemote(ctx, target)
		}
	}
	return err
}

// readLocal reads the findings about Data.fs, and those in the repositories that need no connection.
func (s standing) readLocal(ctx context.Context) error {
	if s.repository == "" {
		return s.firstCritical(finding.Open(ctx, s.data, nil), true)
	}
	own := backend.Dir(transport.LocalDir(s.repository))
	record := hints.OpenFindings(ctx, s.data, own)
	err := cmp.Or(s.firstCritical(record, s.command == "backup"), s.failedDrill(ctx, own))
	for _, target := range s.targets {
		if dir := transport.LocalDir(target); dir != "" {
			err = cmp.Or(err, s.readOther(ctx, backend.Dir(dir)))
		}
	}
	return err
}

func (s standing) readRemote(ctx context.Context, where string) error {
	place, err := s.openBriefly(ctx, where, nil, s.log())
	if err != nil {
		return err
	}
	defer place.Close()
	return s.readOther(ctx, place)
}

// readOther reads the findings about a repository into which this node does not back up.
func (s standing) readOther(ctx context.Context, repo backend.Source) error {
	return cmp.Or(s.firstCritical(finding.Open(ctx, "", repo), false), s.failedDrill(ctx, repo))
}

// firstCritical returns a critical finding of a record as an error, or else the reason why it could not be read.
// ofNode: the findings about the node count too, and not only those about the repository.
func (s standing) firstCritical(record *finding.Record, ofNode bool) error {
	for _, f := range record.All() {
		switch {
		case f.Kind.IsWarning():
		case !f.Kind.IsOfNode():
			return s.explain(f.Problem, string(f.Kind), f.Subject)
		case ofNode:
			return s.explain(f.Problem, string(f.Kind), "")
		}
	}
	return record.Err()
}

// failedDrill returns the problem of the last drill of a repository, or the reason why that is not known.
func (s standing) failedDrill(ctx context.Context, repo backend.Source) error {
	last, _, err := repository.ReadDrills(ctx, repo)
	if last == nil || last.OK {
		return err
	}
	return s.explain("the last drill has failed: "+last.Problem, "drill", repo.String())
}

// explain returns the error for a problem of a kind. It is about the repository repo, or with "" about the node.
func (s standing) explain(problem, kind, repo string) error {
	status := fault.Run("status").With(s.advice.node()...)
	if repo != "" && s.storage == "" {
		status = fault.Run("status", "-r", repo)
	}
	return s.advice.explain(fault.New(nil, "%s", problem).About(kind).Remedy("for the repair, see %s", status))
}

// node returns the options with which status shows the database of a command that has no configuration.
func (a advisor) node() (args []any) {
	if a.storage == "" && a.data != "" {
		args = append(args, "-f", a.data)
	}
	if a.storage == "" && a.repository != "" {
		args = append(args, "-r", a.repository)
	}
	return args
}
