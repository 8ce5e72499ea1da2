package verification

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"zodbrepl/cmd/zodbrepl/internal/damaged"
	"zodbrepl/cmd/zodbrepl/internal/references"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/objects"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/graph"
	"zodbrepl/restore/integrity/crossref"
)

// References verifies the references between the configured databases. The jobs of one verify share it, so that
// each Data.fs is searched for such references once, and only one job at a time needs the memory.
type References struct {
	IsForAll bool // each database has a job

	mu        sync.Mutex
	siteName  string // of the databases
	databases []crossref.Database
	examiner  *crossref.Examiner // nil until a job needs it
}

// verify returns the first breaks that concern the database of a job and that a backup can mend, and their error.
func (r *References) verify(ctx context.Context, o Options) ([]crossref.Break, error) {
	if r == nil || o.Quick || !o.isOfSite() || ctx.Err() != nil {
		return nil, nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.examiner == nil || r.siteName != o.DB.Configured.SiteName { // the jobs come site by site
		r.siteName = o.DB.Configured.SiteName
		r.databases = references.Databases(ctx, o.DB.Site, o.DB.Configured.Data)
		r.examiner = crossref.NewExaminer(r.databases)
	}
	own, ok := references.DatabaseAt(r.databases, o.DB.Configured.Data)
	if !ok {
		return nil, nil
	}

	var breaks []crossref.Break
	var problem error
	for _, to := range r.concerned(ctx, own, o.Log) {
		report := r.examiner.Examine(ctx, o.Log, to.Name)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}

		logUnmendable(ctx, o.Log, to, report)
		if len(report.Mendable) > 0 {
			problem = cmp.Or(problem, crossref.Problem(to, report.Mendable))
			breaks = append(breaks, report.Mendable...)
		}
	}

	breaks = breaks[:min(len(breaks), objects.Listed)]
	r.addPaths(ctx, breaks, o.PathProgress)
	return breaks, problem
}

// concerned returns the databases whose incoming references the job of one examines.
func (r *References) concerned(ctx context.Context, own crossref.Database,
	log *slog.Logger) (all []crossref.Database) {
	_, hasFinding := crossref.Recorded(ctx, own)
	if hasFinding || r.IsForAll || len(r.databases) <= references.FewDatabases {
		all = append(all, own)
	}
	if own.IsStandby {
		return all
	}

	outgoing := r.examiner.Outgoing(ctx, own.Name)
	logUnchecked(log, outgoing)
	for _, db := range r.databases {
		if !r.IsForAll && slices.Contains(outgoing.Known, db.Name) {
			all = append(all, db)
		}
	}
	return all
}

// logUnchecked reports the references of a database that cannot be checked.
func logUnchecked(log *slog.Logger, outgoing crossref.Outgoing) {
	for _, name := range outgoing.Unknown {
		log.Warn("references to another database were not checked: no other configured one has its name", "reason",
			fmt.Sprintf("%.100q", name), "next", "name the databases in the configuration as in zope.conf")
	}
	if outgoing.Unexamined > 0 {
		log.Info("the references of some objects were not checked: they are encrypted, past a limit or unreadable",
			"objects", outgoing.Unexamined)
	}
}

// logUnmendable reports what a report has besides the breaks of a finding.
func logUnmendable(ctx context.Context, log *slog.Logger, to crossref.Database, report crossref.Report) {
	if len(report.Lost) > 0 {
		log.Warn("other databases refer to missing objects that the repository does not have either", "data", to.Data,
			"objects", len(report.Lost), "reason", report.Lost[0].String(), "next",
			fault.Stepf("to search the targets of the database %s: %s\n"+
				"if no copy has them, delete the items that refer to them",
				to.Storage, fault.Run("repair", "--storage", to.Storage)))
	}
	if report.Unread == nil {
		return
	}

	// Most configured databases have nothing to do with each other, and each reports its own problems.
	level := slog.LevelInfo
	if _, hasFinding := crossref.Recorded(ctx, to); hasFinding || report.IsReferredTo {
		level = slog.LevelWarn
	}
	log.Log(ctx, level, "not all references from other databases were checked", "data", to.Data, "err", report.Unread)
}

// addPaths sets the paths of the referrers, as far as they can be found.
func (r *References) addPaths(ctx context.Context, breaks []crossref.Break, progress damaged.Progress) {
	for _, db := range r.databases {
		var referrers damaged.Objects
		for _, b := range breaks {
			if b.From == db.Name {
				referrers.Add(b.Referrer)
			}
		}

		places := map[filestorage.OID]browse.Place{}
		for _, place := range referrers.Places(ctx, progress, db.Data, nil) {
			places[place.OID] = place
		}
		for i, b := range breaks {
			if place, ok := places[b.Referrer]; ok && b.From == db.Name {
				breaks[i].Path = graph.Typable(place.Path)
			}
		}
	}
}
