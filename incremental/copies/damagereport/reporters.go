package damagereport

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
)

// Standby reports the findings of a standby to the repository that it follows. The zero value is ready.
type Standby struct {
	stored report
	status repository.StandbyStatus // with which it was stored
}

// Report reads the findings beside the standby's Data.fs. It uses the repository only at first, and after a change.
func (s *Standby) Report(ctx context.Context, to backend.Place, status repository.StandbyStatus) error {
	record := finding.Open(ctx, status.Data, nil)
	r := summarize(SubjectOfStandby(status), slices.DeleteFunc(record.All(), needsNoOldBackup))
	if record.Err() != nil {
		r.Kind = finding.DamagedObjects
		r.Parts = append(r.Parts, part{Kind: r.Kind})
	}
	// A new status puts a retired standby back in service, so its damage must be reported again.
	if r.equals(s.stored) && (r.Kind == "" || status == s.status) {
		return nil
	}
	err := r.store(ctx, to, path.Join(standbyDir, status.Node+reportExt))
	if s.stored = (report{}); err == nil {
		s.stored = r
		s.status = status
	}
	return err
}

// SubjectOfStandby returns the subject of the findings that a standby reports.
func SubjectOfStandby(s repository.StandbyStatus) string {
	return "the standby " + s.Host + ":" + s.Data
}

// DropStandby ends the report of a standby in the repository that it has followed.
func DropStandby(ctx context.Context, in backend.Place, node string) error {
	return report{}.store(ctx, in, path.Join(standbyDir, node+reportExt))
}

// DropTarget ends the report of Collect.
func DropTarget(ctx context.Context, repo backend.Dir, id string) error {
	return report{}.store(ctx, repo, nameOfTarget(id))
}

// Collected is what Collect has found in a target.
type Collected struct {
	AwaitsRepair bool
	Former       []finding.Finding // that former masters have forwarded; they are not in the report
}

// Collect stores in a repository what one of its targets knows of damage. id names the target in a file name, and
// epoch is that of the shipment. The report on an unreachable target stays.
func Collect(ctx context.Context, repo backend.Dir, target backend.Source, id string, epoch int) (Collected, error) {
	found, unread := recorded(ctx, target, finding.Master{Epoch: epoch}, nil)
	name := nameOfTarget(id)
	if _, err := readReport(ctx, repo, name); unread == nil && !errors.Is(err, fs.ErrNotExist) {
		var again []finding.Finding // a listing has no hash: one that is short must not clear a report
		again, unread = recorded(ctx, target, finding.Master{Epoch: epoch}, nil)
		for _, f := range again {
			if !slices.Contains(found, f) {
				found = append(found, f)
			}
		}
	}
	if ctx.Err() != nil || errors.Is(unread, fault.Unreachable) {
		return Collected{}, errors.Join(unread, ctx.Err())
	}
	former := slices.DeleteFunc(slices.Clone(found), func(f finding.Finding) bool {
		return !IsForwarded(f) || f.Epoch == 0 || f.Epoch >= epoch
	})
	found = withoutEchoes(found, epoch)
	if unread != nil { // it has no time, so it may need any chain
		found = append(found, finding.Finding{Kind: damagedTarget})
	}
	r := summarize(subjectOf(target), found)
	r.addCopies(damagedTarget, found)
	r.Epoch = epoch
	r.Renewed = today(ctx)
	awaitsRepair := r.Kind != "" && r.Kind != finding.DanglingReferences
	return Collected{awaitsRepair, former}, errors.Join(unread, r.store(ctx, repo, name))
}

func nameOfTarget(id string) string { return path.Join(findingsDir, "target-"+id+reportExt) }

// Renew records that a job has tried to ship to a target, and has not got as far as Collect. So the report on a target
// that is down does not lapse.
func Renew(ctx context.Context, repo backend.Dir, id string) {
	if r, err := readReport(ctx, repo, nameOfTarget(id)); err == nil && !r.Renewed.IsZero() {
		r.Renewed = today(ctx)
		_ = r.store(ctx, repo, nameOfTarget(id))
	}
}

// DropEmptied removes the report in which release 1.0 has recorded that a copy was emptied. A whole round of the audit
// replaces it with a finding, or with none. id names that copy in a file name. A report that stays lapses.
func DropEmptied(ctx context.Context, repo backend.Dir, id string) {
	name := path.Join(findingsDir, id+reportExt)
	if _, err := os.Lstat(repo.Path(name)); err == nil {
		_ = repo.Remove(ctx, name)
	}
}

const targetSubject = "the target "

func subjectOf(target backend.Source) string { return targetSubject + target.String() }

// TargetIn returns the address in the subject of a report on a target, and any other subject as it is.
func TargetIn(subject string) string { return strings.TrimPrefix(subject, targetSubject) }

// Ask returns what a target knows of damage now, as far as it can be read. It adds to the report of Collect, which may
// be some minutes old, and does not replace it.
func Ask(ctx context.Context, target backend.Source) []finding.Finding {
	found, _ := recorded(ctx, target, finding.Master{}, nil)
	found = withoutEchoes(found, 0)
	for i, f := range found {
		if IsOfCopy(f) {
			found[i].Kind = damagedTarget
			found[i].Subject = subjectOf(target)
		}
	}
	return found
}

// withoutEchoes leaves out what a target may have got from its source, now or in another epoch, when the hosts had
// other roles. That would keep itself alive.
func withoutEchoes(found []finding.Finding, epoch int) []finding.Finding {
	return slices.DeleteFunc(found, func(f finding.Finding) bool {
		return IsForwarded(f) || f.Epoch != 0 && f.Epoch != epoch || f.Kind == seeData || f.Kind == DamagedElsewhere
	})
}

// PointTo records the absolute path of a damaged Data.fs in a repository of repozo, which has no log that names it.
func PointTo(ctx context.Context, repo backend.Place, data string) error {
	if len(slices.DeleteFunc(finding.Open(ctx, data, nil).All(), needsNoOldBackup)) == 0 {
		return nil
	}
	if log, err := repository.ReadLog(repo).Listing(ctx); err != nil || len(log.Entries) > 0 {
		return err
	}
	if r, err := repository.Open(ctx, repo); err != nil || len(r.Files()) == 0 {
		return err
	}
	return report{Kind: seeData, Subject: data}.store(ctx, repo, path.Join(findingsDir, "data"+reportExt))
}
