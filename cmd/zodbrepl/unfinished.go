package main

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

// examination is a run of drill, verify or check-fs on one subject. If it ends without a result, that is a finding:
// otherwise check would go on reporting the success of an earlier run.
type examination struct {
	kind    finding.Kind
	depth   finding.Depth
	subject string
	// The finding is stored in the repository, or else beside the Data.fs. Either may be missing.
	repo backend.Source
	data string

	known func() site.Known // finds the Data.fs of a repository that was given by its path
}

// examinationOfData returns an examination of the Data.fs of the command.
func examinationOfData(c *app.Common, kind finding.Kind, depth finding.Depth) examination {
	data := site.Absolute(c.Data)
	return examination{kind: kind, depth: depth, subject: data, data: data}
}

// examinationOfRepository returns an examination of the repository of the command, which is open as repo.
func examinationOfRepository(c *app.Common, kind finding.Kind, depth finding.Depth, repo backend.Source) examination {
	return examination{kind: kind, depth: depth, subject: repo.String(), repo: repo, data: configuredData(c),
		known: c.Advisor().Known}
}

// configuredData returns the configured Data.fs that is backed up into the repository of the command, or follows it.
func configuredData(c *app.Common) string {
	if s := c.DB.Implied(); c.DB.Repository == s.Repository || c.DB.Repository == s.From {
		return s.Data
	}
	return ""
}

// isFailure reports whether an error means that an examination has failed, and not that it was called off, has met
// another run, or is not for this command line or this release to make.
func isFailure(ctx context.Context, err error) bool {
	excuses := []error{fault.Usage, fault.Refused, fault.Busy, fault.LaterFormat, repository.ErrPruned}
	return err != nil && ctx.Err() == nil && !errors.As(err, new(*filestorage.ShrunkError)) &&
		!slices.ContainsFunc(excuses, func(excuse error) bool { return errors.Is(err, excuse) })
}

// begin lets check report a kill of this process, until end is called. The check of another host may watch a copy that
// is not this host's own, so a drill is announced there. verify promises to change nothing in such a copy.
func (e examination) begin(ctx context.Context, c *app.Common) (end func()) {
	unlock := e.lock(ctx, c)
	if e.kind != finding.UnfinishedDrill || e.data != "" {
		return unlock
	}
	withdraw := e.record(ctx, func() (func(), error) {
		dir := backend.Dir(c.DB.Repository.Local())
		if dir != "" && audit.BacksUpInto(dir) || !hasBackups(ctx, e.repo) {
			return nil, errors.ErrUnsupported
		}
		return finding.Open(ctx, "", e.repo).Announce(ctx, e.kind, e.depth, e.subject)
	})
	return func() { withdraw(); unlock() }
}

// lock shows a kill at once, but only where the jobs of this host keep their records: in a directory that it backs up
// into or drills, or beside the configured Data.fs.
func (e examination) lock(ctx context.Context, c *app.Common) (end func()) {
	return e.record(ctx, func() (func(), error) {
		if repo := backend.Dir(c.DB.Repository.Local()); e.repo != nil && repo != "" &&
			(audit.BacksUpInto(repo) || e.kind == finding.UnfinishedDrill && hasBackups(ctx, repo)) {
			return finding.Open(ctx, "", repo).Begin(ctx, e.kind, e.depth, e.subject)
		} else if site.Absolute(e.data) == site.Absolute(c.DB.Configured.Data) && isDataFile(ctx, e.data) {
			return finding.Open(ctx, e.data, nil).Begin(ctx, e.kind, e.depth, e.subject)
		}
		return nil, errors.ErrUnsupported
	})
}

// record bounds the time that it takes to store the record of a running examination, and to remove it.
func (e examination) record(ctx context.Context, store func() (func(), error)) (end func()) {
	remove, err := timeout.Get(ctx, app.Briefly(e.subject), store, func(remove func()) { remove() })
	if err != nil { // whoever can read may examine
		return func() {}
	}
	return func() {
		_ = timeout.Do(context.WithoutCancel(ctx), app.Briefly(e.subject), func() error { remove(); return nil })
	}
}

// failed records why the examination has no result. A mistyped path or an empty mount point gets no file.
func (e examination) failed(ctx context.Context, log *slog.Logger, err error) {
	if !isFailure(ctx, err) {
		return
	}
	if e.repo != nil && (errors.Is(err, fault.Unreachable) || !hasBackups(ctx, e.repo)) {
		if e.repo = nil; errors.Is(err, fault.Gap) { // there is nothing to examine yet, which check reports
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
	case e.kind == finding.UnfinishedVerify && fault.IsDamage(err): // the audit that finds the log sound ends this
		record.Settle(ctx, log, e.kind, finding.Recent, e.subject, err)
	default:
		record.Settle(ctx, log, e.kind, e.depth, e.subject, err)
	}
}

// finished clears the failures of earlier examinations of a repository. Those of a Data.fs end with the record of the
// result: see finding.Record.Clear.
func (e examination) finished(ctx context.Context, log *slog.Logger) {
	finding.Open(ctx, "", e.repo).Settle(ctx, log, e.kind, e.depth, e.subject, nil)
	data := cmp.Or(e.data, e.known().Data)
	_ = timeout.Do(ctx, app.Briefly(data), func() error { // a finding that stays is reported
		record := finding.Open(ctx, data, nil)
		if f, _ := record.Get(e.kind); f.Subject == e.subject {
			record.Settle(ctx, log, e.kind, e.depth, e.subject, nil)
		}
		return nil
	})
}

func (o *verifyOptions) verification(repo backend.Source) examination {
	e := examinationOfRepository(&o.Common, finding.UnfinishedVerify, finding.Thorough, repo)
	if backend.RequireUnsealed(repo) != nil {
		e.depth = finding.Recent
	} else if o.quick {
		e.depth = finding.Broad
	}
	return e
}

// settleVerification records whether verify.Repository has come to a result for the repository of the command.
func (o *verifyOptions) settleVerification(ctx context.Context, log *slog.Logger, repo backend.Source, res ownCheck) {
	err := res.repository
	if !errors.Is(res.blobs.Unread, os.ErrNotExist) { // check knows whether a blob directory must exist
		err = cmp.Or(err, res.blobs.Unread)
	}
	e := o.verification(repo)
	isOfBlobs := len(res.Chains) > 0 && (o.Blobs != "" || res.blobs.Damage != nil)
	if err == nil && (!res.Partial || res.followed.isPartial()) { // a round of a followed copy may take months
		e.finished(ctx, log)
	} else if !isOfBlobs || !fault.IsUnusable(err) { // damage in a blob directory is a result
		e.failed(ctx, log, err)
	}
}

// hasBackups reports whether a place is known to be a repository, of zodbrepl or of repozo.
func hasBackups(ctx context.Context, repo backend.Source) bool {
	entries, _ := repo.List(ctx, "")
	return hasStamp(entries)
}

// hasStamp reports whether a listing has a file of a backup.
func hasStamp(entries []os.DirEntry) bool {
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
