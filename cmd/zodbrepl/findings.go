package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/problem"
	"zodbrepl/restore/node"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// vouching are the commands whose success people take for a sign that the data is well.
const vouching = "backup watch verify drill"

// recordDamage makes a finding of the damage that a command has met in a repository. verify records its own.
func recordDamage(ctx context.Context, c *common, log *slog.Logger, err error) {
	where, damage := backend.DamageIn(err)
	if p, ok := errors.AsType[repository.Problem](err); ok && damage == nil && isDamage(p) {
		damage = p
	}
	// An error that names no repository is about the only one that the command reads, if it has no other files.
	if where == "" && hasWord("recover drill prune repozo", c.command) {
		where = c.repository
	}
	// A standby waits for a missing file: it may be on its way, and its condition reports that.
	isPassing := errors.Is(err, repository.ErrPruned) || c.command == "watch" && !errors.Is(damage, fault.Corrupt)
	if damage == nil || where == "" || c.command == "verify" || isPassing || errors.Is(damage, fault.LaterFormat) ||
		ctx.Err() != nil {
		return
	}
	if where == transport.TargetName(c.from) { // as it was given, with the options of its URL
		where = c.from
	} else if where == transport.TargetName(c.repository) {
		where = c.repository
	}
	place, failed := c.openBriefly(ctx, where, nil, log)
	if failed != nil {
		log.Warn("cannot record a finding, so check does not report it", "err", failed)
		return
	}
	defer place.Close()
	finding.Open(ctx, "", place).Keep(ctx, log,
		finding.New(finding.DamagedRepository, finding.Thorough, place.String(), damage))
}

// damageObserver records the damage that a running watch meets. Its condition reports that only until a new full
// backup leads past it.
type damageObserver struct {
	standby.Observer
	record func(error)
	last   *problem.Tracker
}

// Polled implements standby.Observer.
func (o damageObserver) Polled(st node.State, err error) {
	o.Observer.Polled(st, err)
	if o.last.IsNew("poll", problem.Of(err)) && err != nil {
		o.record(err)
	}
}

func isDamage(err error) bool { return errors.Is(err, fault.Corrupt) || errors.Is(err, fault.Gap) }

// standingFinding returns the function by which the notifications read the record of findings: see
// notify.Config.Finding. It is nil for a command that does not report them.
func standingFinding(o options, log func() *slog.Logger) func(context.Context) error {
	c := o.shared()
	if !hasWord(vouching, c.command) || o.mode().plan {
		return nil
	}
	disks, advisor := &wary{where: cmp.Or(c.data, c.repository)}, c.advisor()
	return func(ctx context.Context) error {
		if c.repository != "" && transport.LocalDir(c.repository) == "" {
			place, err := c.openBriefly(ctx, c.repository, nil, log())
			if err != nil {
				return err
			}
			defer place.Close()
			return firstCritical(finding.Open(ctx, "", place), false, advisor)
		}
		_, err := ask(ctx, disks, func() (any, error) {
			if c.repository == "" {
				return nil, firstCritical(finding.Open(ctx, c.data, nil), true, advisor)
			}
			own := hints.OpenFindings(ctx, c.data, backend.Dir(transport.LocalDir(c.repository)))
			err := firstCritical(own, c.command == "backup", advisor)
			for _, target := range localTargets(o) {
				err = cmp.Or(err, firstCritical(finding.Open(ctx, "", target), false, advisor))
			}
			return nil, err
		})
		return err
	}
}

// localTargets returns the targets of a backup that can be read without a connection.
func localTargets(o options) (dirs []backend.Dir) {
	if b, ok := o.(*backupOptions); ok {
		for _, target := range b.targets {
			if dir := transport.LocalDir(target); dir != "" {
				dirs = append(dirs, backend.Dir(dir))
			}
		}
	}
	return dirs
}

// firstCritical returns a critical finding of a record as an error, or else the reason why it could not be read.
// ofNode: the findings about the node count too, and not only those about the repository.
func firstCritical(record *finding.Record, ofNode bool, a advisor) error {
	for _, f := range record.All() {
		if f.Kind.IsWarning() || f.Kind.IsOfNode() && !ofNode {
			continue
		}
		status := fault.Run("status").With(a.node()...)
		if !f.Kind.IsOfNode() && a.storage == "" {
			status = fault.Run("status", "-r", f.Subject)
		}
		return a.explain(fault.New(nil, "%s", f.Problem).About(string(f.Kind)).
			Remedy("for the repair, see %s", status))
	}
	return record.Err()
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
