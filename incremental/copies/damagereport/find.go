package damagereport

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/finding"
	"zodbrepl/incremental/hints"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/nodename"
)

// failedDrill is the kind under which Find returns the failure of the last drill. It is not stored as a finding.
const failedDrill finding.Kind = "failed-drill"

// damagedTarget is the kind for a target that may need the files of the repository for its repair.
const damagedTarget finding.Kind = "damaged-target"

// DamagedElsewhere is the kind in a target for another copy that may need its files. It ends with its epoch.
const DamagedElsewhere finding.Kind = "damaged-elsewhere"

// IsOfCopy reports whether a finding is about the files of a repository or a target, and not about the database.
func IsOfCopy(f finding.Finding) bool {
	return f.Kind == finding.DamagedRepository || f.Kind == damagedTarget || f.Kind == DamagedElsewhere
}

// Site says where damage may be recorded.
type Site struct {
	Repository backend.Source
	Newest     *history.Entry // of the repository's increments, which names the master's Data.fs; nil: there is none
	Data       string         // this host's Data.fs; "": it is not known
	Standbys   []repository.StandbyStatus
	// Tidy is Repository if Find may write there: it dates the reports of release 1.0, and removes lapsed ones.
	Tidy backend.Place
}

// Find returns the known damage of the database, and that of the repository, whose kind is finding.DamagedRepository.
func (s Site) Find(ctx context.Context) ([]finding.Finding, error) {
	var master finding.Master
	if s.Newest != nil {
		master = finding.Master{Epoch: s.Newest.Epoch, Data: s.Newest.Path}
	}
	all, err := recorded(ctx, s.Repository, master, s.Tidy)
	for _, data := range s.files(ctx, all) {
		record := finding.Open(ctx, data, nil)
		all, err = append(all, record.All()...), cmp.Or(err, record.Err())
	}
	all = slices.DeleteFunc(all, func(f finding.Finding) bool {
		return f.Kind == seeData || needsNoOldBackup(f) || f.Kind == DamagedElsewhere && f.Epoch < master.Epoch
	})
	return all, err
}

// recorded returns the damage that a repository itself has records of: findings, reports and the last drill.
func recorded(ctx context.Context, repo backend.Source, master finding.Master,
	tidy backend.Place) ([]finding.Finding, error) {
	record := finding.Open(ctx, "", repo)
	if dir, ok := repo.(backend.Dir); ok {
		record.Include(hints.Findings(ctx, dir)...)
	}
	all := slices.DeleteFunc(record.All(), func(f finding.Finding) bool { return !isInherited(f.Kind) })
	for _, f := range forwardedUpTo(ctx, record, master.Epoch-1) {
		if !slices.Contains(all, f) {
			all = append(all, f)
		}
	}
	record.For(ctx, master)
	reported, err := readReports(ctx, repo, tidy)
	all = slices.Concat(all, record.All(), reported)
	drill, _, unread := repository.ReadDrills(ctx, repo)
	if drill != nil && !drill.OK && !drill.HasFinding {
		all = append(all, finding.Finding{Kind: failedDrill, Subject: repo.String(), Problem: drill.Problem,
			Found: drill.Started})
	}
	return slices.DeleteFunc(all, needsNoOldBackup), cmp.Or(record.Err(), err, unread)
}

// files returns the copies of Data.fs that may be on this host.
func (s Site) files(ctx context.Context, recorded []finding.Finding) []string {
	paths := []string{s.Data}
	add := func(path string, isOwn bool) {
		// Host names change, so a path of another node counts too, if this account finds a file there.
		_, err := os.Lstat(path)
		isElsewhere := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) ||
			errors.Is(err, syscall.ENOTDIR)
		if filepath.IsAbs(path) && (isOwn || !isElsewhere) {
			paths = append(paths, path)
		}
	}
	if s.Newest != nil {
		host, err := nodename.Get(ctx)
		add(s.Newest.Path, err != nil || host == s.Newest.Host)
	}
	for _, standby := range s.Standbys {
		add(standby.Data, false)
	}
	for _, f := range recorded {
		if f.Kind == seeData {
			add(f.Subject, true)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// isInherited reports whether a finding about a former master concerns its successor, which has the same records.
func isInherited(k finding.Kind) bool {
	return k == finding.DamagedObjects || k == finding.DanglingReferences
}

// needsNoOldBackup lists the kinds for which the newest chain has all that any backup has. A kind of a later release
// is not among them. An unfinished examination shows no damage, and must not let the disk fill up.
func needsNoOldBackup(f finding.Finding) bool {
	return slices.Contains([]finding.Kind{finding.IncompleteEnd, finding.UnorderedTIDs, finding.BlobsLeftOut,
		finding.UnsavedBlobs, finding.LostTransactions, finding.ReplacedUnderServer, finding.LinkedBlobs}, f.Kind) ||
		f.Kind.IsUnfinished()
}
