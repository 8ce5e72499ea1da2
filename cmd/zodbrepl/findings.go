package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/transport"
)

const (
	// readingBackups are the commands that may meet damage in their repository, other than by verifying it.
	readingBackups = "backup ship recover drill prune"
	// vouching are the commands whose success people take for a sign that the data is well.
	vouching = "backup watch verify drill"
)

// recordDamage makes a finding of the damage that a command has met in its repository.
func recordDamage(ctx context.Context, c *common, log *slog.Logger, err error) {
	where, damage := backend.DamageIn(err)
	if p, ok := errors.AsType[repository.Problem](err); ok && damage == nil && isDamage(p) {
		damage = p
	}
	if damage == nil || errors.Is(damage, fault.LaterFormat) || !hasWord(readingBackups, c.command) ||
		c.repository == "" || ctx.Err() != nil {
		return
	}
	place, failed := c.openBriefly(ctx, c.repository, nil, log)
	if failed != nil {
		log.Warn("cannot record a finding, so check does not report it", "err", failed)
		return
	}
	defer place.Close()
	// An error that names no repository is about this one, unless the command has targets or a blob directory.
	if where == place.String() || where == "" && !hasWord("backup ship", c.command) {
		finding.Open(ctx, "", place).Keep(ctx, log,
			finding.New(finding.DamagedRepository, finding.Thorough, place.String(), damage))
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
		var repo backend.Source
		if dir := transport.LocalDir(c.repository); dir != "" {
			repo = backend.Dir(dir)
		} else if c.repository != "" {
			place, err := c.openBriefly(ctx, c.repository, nil, log())
			if err != nil {
				return err
			}
			defer place.Close()
			return firstCritical(finding.Open(ctx, c.data, place), advisor)
		}
		_, err := ask(ctx, disks, func() (any, error) {
			return nil, firstCritical(finding.Open(ctx, c.data, repo), advisor)
		})
		return err
	}
}

// firstCritical returns a critical finding of a record as an error, or else the reason why it could not be read.
func firstCritical(record *finding.Record, a advisor) error {
	for _, f := range record.All() {
		if !f.Kind.IsWarning() {
			return a.explain(fault.New(nil, "%s", f.Problem).About(string(f.Kind)).
				Remedy("for the repair, see %s", fault.Run("status").With(a.node()...)))
		}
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
