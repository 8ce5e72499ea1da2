package main

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage/objects"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/holds"
	"zodbrepl/incremental/retention"
	"zodbrepl/internal/sys/timeout"
	"zodbrepl/restore/integrity"
	"zodbrepl/restore/integrity/crossref"
	"zodbrepl/restore/node"
)

// fewDatabases is the most databases of which a command for one reads all, just to see whether any refers to it. On a
// host with many sites, that work would grow with the square of their number.
const fewDatabases = 8

// configuredDatabases returns the databases of the configuration that have a Data.fs.
func configuredDatabases(ctx context.Context, c *app.Common) (all []crossref.Database) {
	configured, _ := c.AnyFile().Databases() // a command that needs the file has reported the error
	for _, s := range configured {
		if s.Data == "" {
			continue
		}

		db := crossref.Database{Name: s.Name, Data: site.Absolute(s.Data)}
		db.IsStandby, db.Err = timeout.Get(ctx, app.Briefly(db.Data), func() (bool, error) {
			st, _, err := node.ReadState(ctx, site.Absolute(s.Data))
			return st.Role == node.Standby, err
		}, nil)
		if repo := backend.Dir(s.Repository.Local()); repo != "" {
			db.Repository = repo
			db.FindWhole = func(ctx context.Context, missing []objects.Problem) error {
				return integrity.FindWhole(ctx, repo, missing)
			}
		}
		all = append(all, db)
	}
	return all
}

// databaseAt returns the database with a Data.fs. It asks the file system only about a path with another spelling than
// the configured one: a command for all databases calls it for each.
func databaseAt(all []crossref.Database, data string) (_ crossref.Database, ok bool) {
	absolute := site.Absolute(data)
	i := slices.IndexFunc(all, func(db crossref.Database) bool { return db.Data == absolute })
	if i < 0 {
		i = slices.IndexFunc(all, func(db crossref.Database) bool { return site.IsSamePath(db.Data, data) })
	}
	if i < 0 {
		return crossref.Database{}, false
	}
	return all[i], true
}

// brokenReferencesInto returns the broken references from the other configured databases into the Data.fs of a
// command. If there is none, it ends their finding, except in a dry run. With an error there may be more.
func brokenReferencesInto(ctx context.Context, c *app.Common, log *slog.Logger) ([]crossref.Break, error) {
	all := configuredDatabases(ctx, c)
	db, ok := databaseAt(all, c.Data)
	if !ok || db.IsStandby {
		return nil, nil
	}

	examiner := crossref.NewExaminer(all)
	if c.DryRun {
		return examiner.Breaks(ctx, db.Name)
	}
	return examiner.Recheck(ctx, log, db.Name)
}

// isOfOwnRepository reports whether the prune is that of a configured database's own repository.
func (o *pruneOptions) isOfOwnRepository() bool {
	owner := o.DB.Owner().Configured
	return owner.Data != "" && owner.Repository.Is(o.DB.Repository)
}

// recheckReferences ends the finding about broken references if they are mended, so that it holds no chain.
func (o *pruneOptions) recheckReferences(ctx context.Context, log *slog.Logger) {
	if o.DryRun || !o.isOfOwnRepository() {
		return
	}
	data := o.DB.Owner().Configured.Data
	own := crossref.Database{Data: data}
	if repo := backend.Dir(o.DB.Repository.Local()); repo != "" {
		own.Repository = repo
	}
	if _, ok := crossref.Recorded(ctx, own); !ok {
		return
	}

	all := configuredDatabases(ctx, &o.Common)
	if db, ok := databaseAt(all, data); ok {
		_, _ = crossref.NewExaminer(all).Recheck(ctx, log, db.Name) // verify reports an error
	}
}

// verifiedWithin is the time in which the weekly verify finds what a pack has removed.
const verifiedWithin = 8 * 24 * time.Hour

// vetoForReferences objects to a removal if other databases refer to objects that a pack has removed. It examines that
// only if the policy may remove a chain before the weekly verify has.
func (o *pruneOptions) vetoForReferences(ctx context.Context, keep retention.Keep, log *slog.Logger) error {
	now := time.Now()
	if now.Sub(keep.Within.Before(now)) >= verifiedWithin || !o.isOfOwnRepository() {
		return nil
	}
	if configured, _ := o.AnyFile().Databases(); len(configured) < 2 || len(configured) > fewDatabases {
		return nil
	}

	all := configuredDatabases(ctx, &o.Common)
	db, ok := databaseAt(all, o.DB.Owner().Configured.Data)
	if !ok {
		return nil
	}
	report := crossref.NewExaminer(all).Examine(ctx, log, db.Name)
	if len(report.Mendable) == 0 { // a database that cannot be read must not let the disk of another one fill up
		return nil
	}

	found, isRecorded := crossref.Recorded(ctx, db)
	if !isRecorded {
		found = crossref.FindingOf(db, report.Mendable)
	}
	return &holds.Objection{Cause: holds.OfFinding(holds.Damage, found), Err: crossref.Problem(db, report.Mendable)}
}
