package examination

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/copies/audit"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/timeout"
)

// Examination is a run of drill, verify or check-fs on one subject.
type Examination struct {
	Kind  finding.Kind
	Depth finding.Depth

	db      site.Database
	subject string
	// The finding is stored in the repository, or else beside the Data.fs. Either may be missing.
	repo backend.Source
	data string
}

// OfData returns an examination of a Data.fs, which need not be the configured one.
func OfData(db site.Database, kind finding.Kind, depth finding.Depth, data string) Examination {
	data = site.Absolute(data)
	return Examination{Kind: kind, Depth: depth, db: db, subject: data, data: data}
}

// OfRepository returns an examination of the repository of a database, which is open as repo.
func OfRepository(db site.Database, kind finding.Kind, depth finding.Depth, repo backend.Source) Examination {
	return Examination{Kind: kind, Depth: depth, db: db, subject: repo.String(), repo: repo, data: ConfiguredData(db)}
}

// ConfiguredData returns the configured Data.fs that is backed up into the repository of db, or follows it.
func ConfiguredData(db site.Database) string {
	if s := db.Implied(); db.Repository == s.Repository || db.Repository == s.From {
		return s.Data
	}
	return ""
}

// isFailure reports whether an error means that an examination has failed, and not that it was cancelled, has met
// another run, or is impossible with these options or this release.
func isFailure(ctx context.Context, err error) bool {
	excuses := []error{fault.Usage, fault.Refused, fault.Busy, fault.LaterFormat, repository.ErrPruned}
	return err != nil && ctx.Err() == nil && !errors.As(err, new(*filestorage.ShrunkError)) &&
		!slices.ContainsFunc(excuses, func(excuse error) bool { return errors.Is(err, excuse) })
}

// Begin lets check report a kill of this process, until end is called. The check of another host may watch a copy that
// is not this host's own, so a drill is announced there. verify promises to change nothing in such a copy.
func (e Examination) Begin(ctx context.Context) (end func()) {
	unlock := e.lock(ctx)
	if e.Kind != finding.UnfinishedDrill || e.data != "" {
		return unlock
	}
	withdraw := e.record(ctx, func() (func(), error) {
		dir := backend.Dir(e.db.Repository.Local())
		if dir != "" && audit.BacksUpInto(dir) || !HasBackups(ctx, e.repo) {
			return nil, errors.ErrUnsupported
		}
		return finding.Open(ctx, "", e.repo).Announce(ctx, e.Kind, e.Depth, e.subject)
	})
	return func() { withdraw(); unlock() }
}

// lock shows a kill at once, but only where the jobs of this host keep their records: in a directory that it backs up
// into or drills, or beside the configured Data.fs.
func (e Examination) lock(ctx context.Context) (end func()) {
	return e.record(ctx, func() (func(), error) {
		if repo := backend.Dir(e.db.Repository.Local()); e.repo != nil && repo != "" &&
			(audit.BacksUpInto(repo) || e.Kind == finding.UnfinishedDrill && HasBackups(ctx, repo)) {
			return finding.Open(ctx, "", repo).Begin(ctx, e.Kind, e.Depth, e.subject)
		} else if site.Absolute(e.data) == site.Absolute(e.db.Configured.Data) && isDataFile(ctx, e.data) {
			return finding.Open(ctx, e.data, nil).Begin(ctx, e.Kind, e.Depth, e.subject)
		}
		return nil, errors.ErrUnsupported
	})
}

// record bounds the time that it takes to store the record of a running examination, and to remove it.
func (e Examination) record(ctx context.Context, store func() (func(), error)) (end func()) {
	remove, err := timeout.Get(ctx, app.Briefly(e.subject), store, func(remove func()) { remove() })
	if err != nil { // a user who can only read may still examine
		return func() {}
	}
	return func() {
		_ = timeout.Do(context.WithoutCancel(ctx), app.Briefly(e.subject), func() error { remove(); return nil })
	}
}

// Failed records why the examination has no result. A mistyped path or an empty mount point gets no file.
func (e Examination) Failed(ctx context.Context, log *slog.Logger, err error) {
	if !isFailure(ctx, err) {
		return
	}
	if e.repo != nil && (errors.Is(err, fault.Unreachable) || !HasBackups(ctx, e.repo)) {
		e.repo = nil
		if errors.Is(err, fault.Gap) { // there is nothing to examine yet, which check reports
			return
		}
	}
	if !isDataFile(ctx, e.data) {
		e.data = ""
	}
	if e.repo == nil && e.data == "" {
		return
	}
	record := finding.Open(ctx, e.data, e.repo)
	_, isKnown := record.Get(finding.DamagedRepository)
	switch {
	case isKnown && fault.IsDamage(err): // that is the result
	case e.Kind == finding.UnfinishedVerify && fault.IsDamage(err): // the audit that finds the log sound ends this
		record.Settle(ctx, log, e.Kind, finding.Recent, e.subject, err)
	default:
		record.Settle(ctx, log, e.Kind, e.Depth, e.subject, err)
	}
}

// Finished clears the failures of earlier examinations of a repository. Those of a Data.fs end with the record of the
// result: see finding.Record.Clear.
func (e Examination) Finished(ctx context.Context, log *slog.Logger) {
	finding.Open(ctx, "", e.repo).Settle(ctx, log, e.Kind, e.Depth, e.subject, nil)
	data := cmp.Or(e.data, e.db.Known(app.AdviceLimit).Data)
	_ = timeout.Do(ctx, app.Briefly(data), func() error { // a finding that stays is reported
		record := finding.Open(ctx, data, nil)
		if f, _ := record.Get(e.Kind); f.Subject == e.subject {
			record.Settle(ctx, log, e.Kind, e.Depth, e.subject, nil)
		}
		return nil
	})
}

// HasBackups reports whether a directory or target is known to be a repository, of zodbrepl or of repozo.
func HasBackups(ctx context.Context, repo backend.Source) bool {
	entries, _ := repo.List(ctx, "")
	return HasStamp(entries)
}

// HasStamp reports whether a listing has a file of a backup.
func HasStamp(entries []os.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return repository.StampOf(e.Name()) != "" })
}

// isDataFile reports whether a path is known to be that of a Data.fs: by its first bytes, or else by its index.
func isDataFile(ctx context.Context, path string) bool {
	if path == "" || repository.StampOf(filepath.Base(path)) != "" { // verify answers for an increment
		return false
	}
	return timeout.Do(ctx, app.Briefly(path), func() error {
		_, closer, err := filestorage.Open(path)
		if err == nil {
			return closer.Close()
		}
		if !errors.Is(err, os.ErrNotExist) {
			_, err = os.Lstat(path + ".index")
		}
		return err
	}) == nil
}
