// Package unrepaired determines whether a database has known damage, so that an old backup may be the last one in
// which an object or a blob is whole. Retention asks before it removes anything.
//
// A record that cannot be read is an error, and never counts as "no damage".
package unrepaired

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
	"zodbrepl/internal/nodename"
)

// FailedDrill is the kind under which Find returns the failure of the last drill. It is not stored as a finding.
const FailedDrill finding.Kind = "failed-drill"

// Site says where damage may be recorded.
type Site struct {
	Repository backend.Source
	Newest     *history.Entry // of the repository's increments, which names the master's Data.fs; nil: there is none
	Data       string         // this host's Data.fs; "": it is not known
	Standbys   []repository.StandbyStatus
}

// Find returns the known damage of the database, and that of the repository, whose kind is finding.DamagedRepository.
func (s Site) Find(ctx context.Context) (all []finding.Finding, err error) {
	record := finding.Open(ctx, "", s.Repository)
	if dir, ok := s.Repository.(backend.Dir); ok {
		record.Include(hints.Findings(ctx, dir)...)
	}
	all = slices.DeleteFunc(record.All(), func(f finding.Finding) bool { return !isInherited(f.Kind) })
	if s.Newest != nil {
		record.For(finding.Master{Epoch: s.Newest.Epoch, Data: s.Newest.Path})
	}
	all, err = append(all, record.All()...), record.Err()
	for _, data := range s.files() {
		record := finding.Open(ctx, data, nil)
		all, err = append(all, record.All()...), cmp.Or(err, record.Err())
	}
	drill, _, unread := repository.ReadDrills(ctx, s.Repository)
	if drill != nil && !drill.OK {
		all = append(all, finding.Finding{Kind: FailedDrill, Subject: s.Repository.String(), Problem: drill.Problem})
	}
	all = slices.DeleteFunc(all, func(f finding.Finding) bool { return needsNoOldBackup(f.Kind) })
	return all, cmp.Or(err, unread)
}

// files returns the copies of Data.fs that may be on this host.
func (s Site) files() []string {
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
		host, err := nodename.Get()
		add(s.Newest.Path, err != nil || host == s.Newest.Host)
	}
	for _, standby := range s.Standbys {
		add(standby.Data, false)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// isInherited reports whether a finding about a former master concerns its successor, which has the same records.
func isInherited(k finding.Kind) bool {
	return k == finding.DamagedObjects || k == finding.DanglingReferences
}

// needsNoOldBackup lists the kinds for which the newest chain has all that any backup has. A kind of a later release
// is not among them.
func needsNoOldBackup(k finding.Kind) bool {
	return slices.Contains([]finding.Kind{finding.IncompleteEnd, finding.UnorderedTIDs, finding.BlobsLeftOut,
		finding.UnsavedBlobs, finding.LostTransactions, finding.ReplacedUnderServer}, k)
}
